# Adds the schema registry, at http://localhost:8081 and, for containers, on port 8081 of each node:
# docker compose -f docker/compose.cluster.yml -f docker/compose.cluster.registry.yml up
services:
  node1:
    ports: ["127.0.0.1:8081:8081"]
    environment: &registry
      KAFKA_SCHEMA_REGISTRY_LISTENER: 0.0.0.0:8081
  node2:
    environment: *registry
  node3:
    environment: *registry
