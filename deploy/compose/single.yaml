# One node: docker compose -f deploy/compose/single.yaml up --wait
# Clients on this host use localhost:9092, and other services of this file use millrace:19092.
# To run a loaded image, set MILLRACE_IMAGE to its name and add --no-build.
name: millrace-single

services:
  millrace:
    image: ${MILLRACE_IMAGE:-}
    build:
      context: ../..
      dockerfile: deploy/Containerfile
    environment:
      KAFKA_LISTENERS: HOST://:9092,INTERNAL://:19092
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,INTERNAL://millrace:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INTERNAL:PLAINTEXT
      KAFKA_MILLRACE_METRICS_LISTEN: 0.0.0.0:9644
      KAFKA_MILLRACE_SHARDS: 1
    ports:
      - 127.0.0.1:9092:9092
      - 127.0.0.1:9644:9644
    volumes:
      - data:/var/lib/millrace
    restart: unless-stopped
    stop_grace_period: 1m

volumes:
  data:
