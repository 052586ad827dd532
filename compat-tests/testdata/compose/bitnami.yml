# The names of settings that Bitnami's image takes, its folder for data, and topics that are created at the start.
version: "2.1"
services:
  kafka:
    image: streambus/streambus
    ports: ["127.0.0.1:9092:9092"]
    volumes: ["data:/bitnami/kafka"]
    environment:
      KAFKA_KRAFT_CLUSTER_ID: 4L6g3nShT-eMCtK--X86sw
      KAFKA_CFG_NODE_ID: 0
      KAFKA_CFG_PROCESS_ROLES: controller,broker
      KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka:9093
      KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CFG_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9092
      KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
      ALLOW_PLAINTEXT_LISTENER: "yes"
      KAFKA_CREATE_TOPICS: orders:3:1,others
    healthcheck:
      test: kafka-topics.sh --bootstrap-server localhost:9092 --describe --topic orders
      interval: 1s
volumes:
  data:
