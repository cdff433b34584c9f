apiVersion: v2
name: felix
description: Operator for Felix, a publish/subscribe broker over QUIC
type: application
version: 0.8.0
appVersion: 0.8.0
# The suffix lets version strings of cloud providers (1.33.4-gke.1) match.
kubeVersion: ">=1.33.0-0"
keywords:
  - messaging
  - pubsub
  - quic
  - operator
annotations:
  artifacthub.io/operator: "true"
  artifacthub.io/operatorCapabilities: Basic Install
  artifacthub.io/license: Apache-2.0
