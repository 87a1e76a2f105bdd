apiVersion: v2
name: skein
description: A peer-to-peer clustered message broker with an HTTP API
type: application
version: 0.11.0
appVersion: dev
kubeVersion: ">=1.27.0-0"
