apiVersion: v2
name: synaxis
description: A replicated lock, queue and cache server that speaks the Redis protocol
type: application
version: 0.11.0
appVersion: 0.11.0
kubeVersion: ">=1.27.0-0"
