# One broker for programs on this machine: docker compose -f docker/compose.yml up
services:
  streambus:
    image: streambus/streambus
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8080:8080"]
    volumes: ["data:/var/lib/kafka/data"]
volumes:
  data:
