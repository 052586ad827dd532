# Three brokers with ZooKeeper and Kafka's default replication factors. The first must not start alone.
x-error: set KAFKA_CONTROLLER_QUORUM_VOTERS
x-fix:
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka1:9099,2@kafka2:9099,3@kafka3:9099
x-common: &common
  KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
services:
  kafka1:
    image: streambus/streambus
    environment:
      <<: *common
      KAFKA_BROKER_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka1:9092
  kafka2:
    image: streambus/streambus
    environment:
      <<: *common
      KAFKA_BROKER_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka2:9092
  kafka3:
    image: streambus/streambus
    environment:
      <<: *common
      KAFKA_BROKER_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka3:9092
