apiVersion: v2
name: keystead
description: A Keystead data grid with TLS and users
type: application
version: 0.1.2
appVersion: "0.1.2"
kubeVersion: ">=1.25.0-0"
