# A volume at the parent of the image's data directory.
services:
  kafka:
    image: streambus/streambus
    volumes: [data:/var/lib/kafka]
    environment:
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
volumes: {data: }
