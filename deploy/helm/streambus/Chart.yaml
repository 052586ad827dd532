apiVersion: v2
name: streambus
description: StreamBus, a Kafka-compatible broker
type: application
# Both are the release in cmd/streambus/VERSION.
version: 0.11.0-dev
appVersion: 0.11.0-dev
kubeVersion: ">=1.28.0-0"
