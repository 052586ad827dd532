# Three KRaft nodes with an authorizer, mutual TLS between brokers, and a plaintext controller listener.
x-error: may also be clients'
x-fix:
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: SSL:SSL,CONTROLLER:SSL
x-common: &common
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka1:9093,2@kafka2:9093,3@kafka3:9093
  CLUSTER_ID: c3RyZWFtYnVzLWNvbXBvcw
  KAFKA_LISTENERS: SSL://:9092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: SSL:SSL,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: SSL
  KAFKA_SSL_KEYSTORE_LOCATION: /etc/kafka/secrets/node.p12
  KAFKA_SSL_KEYSTORE_PASSWORD: changeit
  KAFKA_SSL_TRUSTSTORE_LOCATION: /etc/kafka/secrets/ca.p12
  KAFKA_SSL_TRUSTSTORE_PASSWORD: changeit
  KAFKA_SSL_CLIENT_AUTH: required
  KAFKA_AUTHORIZER_CLASS_NAME: org.apache.kafka.metadata.authorizer.StandardAuthorizer
  KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND: "true"
  KAFKA_SUPER_USERS: User:CN=node
services:
  kafka1:
    image: streambus/streambus
    environment:
      <<: *common
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: SSL://kafka1:9092
  kafka2:
    image: streambus/streambus
    environment:
      <<: *common
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: SSL://kafka2:9092
  kafka3:
    image: streambus/streambus
    environment:
      <<: *common
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: SSL://kafka3:9092
