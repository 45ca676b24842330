# One server with gRPC, Kafka, NATS, MQTT, HTTP and the console: docker compose up --wait
#
#              on this machine         in other containers
#   console    http://localhost:9293
#   HTTP       127.0.0.1:9293          liftbridge:9293
#   gRPC       127.0.0.1:9292          liftbridge:9292
#   Kafka      127.0.0.1:9092          liftbridge:9092
#   NATS       127.0.0.1:4222          liftbridge:4222
#   MQTT       127.0.0.1:1883          liftbridge:1883
#
# The server has no login, so keep its ports on 127.0.0.1. docs/docker.md has more.
name: liftbridge

services:
  liftbridge:
    build: .
    image: liftbridge:local
    pull_policy: never
    ports:
      - 127.0.0.1:9292:9292
      - 127.0.0.1:9293:9293
      - 127.0.0.1:9092:19092
      - 127.0.0.1:4222:4222
      - 127.0.0.1:1883:1883
    environment:
      LIFTBRIDGE_CLUSTERING_SERVER_ID: liftbridge
      # Clients of gRPC and Kafka connect to the address that the server tells them, and that differs for the two networks.
      LIFTBRIDGE_HOST: liftbridge
      LIFTBRIDGE_ALTERNATE_ADDRESSES: liftbridge=127.0.0.1:9292
      LIFTBRIDGE_KAFKA_LISTEN: 0.0.0.0:9092,0.0.0.0:19092
      LIFTBRIDGE_KAFKA_ADVERTISE: liftbridge:9092,127.0.0.1:9092
      LIFTBRIDGE_NATS_EMBEDDED: "true"
      LIFTBRIDGE_NATS_LISTEN: 0.0.0.0:4222
      LIFTBRIDGE_MQTT_LISTEN: 0.0.0.0:1883
      # Turns on the HTTP API and the console, without a login.
      LIFTBRIDGE_HTTP_LOOPBACK: "true"
      # For `docker compose exec liftbridge liftbridge-admin`.
      LIFTBRIDGE_ADDRESS: liftbridge:9292
    volumes:
      - liftbridge-data:/var/lib/liftbridge
    healthcheck:
      test: [CMD, liftbridge-admin, --local, /var/lib/liftbridge, streams, list]
      interval: 5s
      timeout: 15s
      start_period: 60s
    stop_grace_period: 90s
    restart: unless-stopped

# A project that includes this file shares its names, so the volume is not just called `data`.
volumes:
  liftbridge-data:
