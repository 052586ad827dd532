apiVersion: v2
name: streambus
description: A cluster of StreamBus, a broker for the clients and tools of Apache Kafka
type: application
version: 0.1.0
appVersion: latest
kubeVersion: ">=1.28.0-0"
