# Three nodes, with the settings that Apache's image takes. Programs on this machine connect to localhost:9092,localhost:9102,localhost:9112, those in
# containers of this network to node1:19092,node2:19092,node3:19092.
x-node: &node
  image: streambus/streambus
x-settings: &settings
  CLUSTER_ID: 4L6g3nShT-eMCtK--X86sw
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@node1:9093,2@node2:9093,3@node3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
  KAFKA_MIN_INSYNC_REPLICAS: 2
services:
  node1:
    <<: *node
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8080:8080"]
    volumes: ["data1:/var/lib/kafka/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_LISTENERS: INSIDE://:19092,OUTSIDE://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INSIDE://node1:19092,OUTSIDE://localhost:9092
  node2:
    <<: *node
    ports: ["127.0.0.1:9102:9102"]
    volumes: ["data2:/var/lib/kafka/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_LISTENERS: INSIDE://:19092,OUTSIDE://:9102,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INSIDE://node2:19092,OUTSIDE://localhost:9102
  node3:
    <<: *node
    ports: ["127.0.0.1:9112:9112"]
    volumes: ["data3:/var/lib/kafka/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_LISTENERS: INSIDE://:19092,OUTSIDE://:9112,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INSIDE://node3:19092,OUTSIDE://localhost:9112
volumes:
  data1:
  data2:
  data3:
