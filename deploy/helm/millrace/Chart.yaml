apiVersion: v2
name: millrace
description: An event-streaming broker that speaks the Apache Kafka protocol
type: application
version: 0.6.0
appVersion: 0.6.0
# A node's id is its pod's label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
