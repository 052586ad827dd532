apiVersion: v2
name: streambus
description: StreamBus, a Kafka-compatible broker
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.28.0-0"
