# Three nodes: docker compose -f deploy/compose/cluster.yaml up --wait
# Clients on this host use localhost:9092, :9093 and :9094. Other services of this file use
# node-1:19092, node-2:19092 and node-3:19092.
# To run a loaded image, set MILLRACE_IMAGE to its name and add --no-build.
name: millrace-cluster

x-node: &node
  image: ${MILLRACE_IMAGE:-}
  build:
    context: ../..
    dockerfile: deploy/Containerfile
  restart: unless-stopped
  stop_grace_period: 1m

x-environment: &environment
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@node-1:9093,2@node-2:9093,3@node-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENERS: HOST://:9092,INTERNAL://:19092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MILLRACE_METRICS_LISTEN: 0.0.0.0:9644
  KAFKA_MILLRACE_SHARDS: 1

services:
  node-1:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,INTERNAL://node-1:19092
    ports:
      - 127.0.0.1:9092:9092
      - 127.0.0.1:9644:9644
    volumes:
      - data-1:/var/lib/millrace

  node-2:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9093,INTERNAL://node-2:19092
    ports:
      - 127.0.0.1:9093:9092
      - 127.0.0.1:9645:9644
    volumes:
      - data-2:/var/lib/millrace

  node-3:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9094,INTERNAL://node-3:19092
    ports:
      - 127.0.0.1:9094:9092
      - 127.0.0.1:9646:9644
    volumes:
      - data-3:/var/lib/millrace

volumes:
  data-1:
  data-2:
  data-3:
