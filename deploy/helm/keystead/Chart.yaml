apiVersion: v2
name: keystead
description: A Keystead data grid with TLS and users
type: application
version: 0.2.0
appVersion: "0.2.0"
kubeVersion: ">=1.25.0-0"
