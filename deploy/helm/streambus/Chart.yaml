apiVersion: v2
name: streambus
description: A cluster of StreamBus, a Kafka-compatible broker
type: application
version: 0.1.0
appVersion: latest
kubeVersion: ">=1.28.0-0"
