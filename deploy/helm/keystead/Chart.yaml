apiVersion: v2
name: keystead
description: A Keystead data grid with TLS and users
type: application
version: 0.1.0
appVersion: "0.1.0"
kubeVersion: ">=1.25.0-0"
