# Adds the schema registry, at http://localhost:8081: docker compose -f docker/compose.yml -f docker/compose.registry.yml up
services:
  streambus:
    ports: ["127.0.0.1:8081:8081"]
    environment:
      KAFKA_SCHEMA_REGISTRY_LISTENER: 0.0.0.0:8081
      KAFKA_ADMIN_HOSTS: streambus
