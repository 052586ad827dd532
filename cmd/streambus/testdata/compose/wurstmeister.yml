# One broker with the variables and volume of wurstmeister's image.
services:
  kafka:
    image: streambus/streambus
    volumes: [data:/kafka]
    environment:
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_ADVERTISED_HOST_NAME: kafka
      KAFKA_CREATE_TOPICS: orders:3:1
volumes: {data: }
