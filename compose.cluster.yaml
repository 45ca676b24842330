# Three servers with logins. Make a password for the user `admin` and a secret for the servers, then start them:
#
#   printf 'LIFTBRIDGE_PASSWORD=%s\nLIFTBRIDGE_CLUSTERING_SECRET=%s\n' $(openssl rand -hex 12) $(openssl rand -hex 24) >.env
#   docker compose -f compose.cluster.yaml up --wait
#
#                  on 127.0.0.1, for a, b and c    on liftbridge-a, liftbridge-b and liftbridge-c
#   HTTP, console  9293, 9393, 9493                9293
#   gRPC           9292, 9392, 9492                9292
#   Kafka          9092, 9093, 9094                9092
#   NATS           4222, 4223, 4224                4222
#   MQTT           1883, 1884, 1885                1883
#
# There is no TLS, so keep the ports on 127.0.0.1. docs/docker.md has more.
name: liftbridge-cluster

x-server: &server
  image: liftbridge:local
  pull_policy: never
  healthcheck:
    test: [CMD, liftbridge-admin, --local, /var/lib/liftbridge, streams, list]
    interval: 5s
    timeout: 15s
    start_period: 60s
  stop_grace_period: 90s
  restart: unless-stopped

x-settings: &settings
  LIFTBRIDGE_CLUSTERING_LISTEN: 0.0.0.0:9294
  LIFTBRIDGE_CLUSTERING_JOIN: liftbridge-a:9294,liftbridge-b:9294,liftbridge-c:9294
  LIFTBRIDGE_CLUSTERING_RAFT_BOOTSTRAP_PEERS: a,b,c
  LIFTBRIDGE_CLUSTERING_SECRET: ${LIFTBRIDGE_CLUSTERING_SECRET:?make the file .env as the top of compose.cluster.yaml says}
  LIFTBRIDGE_AUTH_REQUIRED: "true"
  # The password counts only at the first start. docs/docker.md says how to change it.
  LIFTBRIDGE_AUTH_BOOTSTRAP_USER: admin:${LIFTBRIDGE_PASSWORD:?make the file .env as the top of compose.cluster.yaml says}
  LIFTBRIDGE_AUTH_SUPERUSERS: user:admin
  # Passwords never leave this machine.
  LIFTBRIDGE_AUTH_PLAINTEXT: "true"
  # Clients of gRPC and Kafka connect to the addresses that a server tells them, and these differ for the two networks.
  LIFTBRIDGE_ALTERNATE_ADDRESSES: a=127.0.0.1:9292,b=127.0.0.1:9392,c=127.0.0.1:9492
  LIFTBRIDGE_KAFKA_LISTEN: 0.0.0.0:9092,0.0.0.0:19092
  LIFTBRIDGE_NATS_EMBEDDED: "true"
  LIFTBRIDGE_NATS_LISTEN: 0.0.0.0:4222
  LIFTBRIDGE_MQTT_LISTEN: 0.0.0.0:1883
  # Turns on the HTTP API and the console.
  LIFTBRIDGE_HTTP_LOOPBACK: "true"
  # For `docker compose exec liftbridge-a liftbridge-admin --plaintext-credentials`.
  LIFTBRIDGE_ADDRESS: liftbridge-a:9292,liftbridge-b:9292,liftbridge-c:9292
  LIFTBRIDGE_USER: admin
  LIFTBRIDGE_PASSWORD: ${LIFTBRIDGE_PASSWORD:-}

services:
  liftbridge-a:
    <<: *server
    build: .
    ports:
      - 127.0.0.1:9292:9292
      - 127.0.0.1:9293:9293
      - 127.0.0.1:9092:19092
      - 127.0.0.1:4222:4222
      - 127.0.0.1:1883:1883
    environment:
      <<: *settings
      LIFTBRIDGE_CLUSTERING_SERVER_ID: a
      LIFTBRIDGE_CLUSTERING_ADVERTISE: liftbridge-a:9294
      LIFTBRIDGE_HOST: liftbridge-a
      LIFTBRIDGE_KAFKA_ADVERTISE: liftbridge-a:9092,127.0.0.1:9092
    volumes:
      - liftbridge-a-data:/var/lib/liftbridge

  liftbridge-b:
    <<: *server
    ports:
      - 127.0.0.1:9392:9292
      - 127.0.0.1:9393:9293
      - 127.0.0.1:9093:19092
      - 127.0.0.1:4223:4222
      - 127.0.0.1:1884:1883
    environment:
      <<: *settings
      LIFTBRIDGE_CLUSTERING_SERVER_ID: b
      LIFTBRIDGE_CLUSTERING_ADVERTISE: liftbridge-b:9294
      LIFTBRIDGE_HOST: liftbridge-b
      LIFTBRIDGE_KAFKA_ADVERTISE: liftbridge-b:9092,127.0.0.1:9093
    volumes:
      - liftbridge-b-data:/var/lib/liftbridge

  liftbridge-c:
    <<: *server
    ports:
      - 127.0.0.1:9492:9292
      - 127.0.0.1:9493:9293
      - 127.0.0.1:9094:19092
      - 127.0.0.1:4224:4222
      - 127.0.0.1:1885:1883
    environment:
      <<: *settings
      LIFTBRIDGE_CLUSTERING_SERVER_ID: c
      LIFTBRIDGE_CLUSTERING_ADVERTISE: liftbridge-c:9294
      LIFTBRIDGE_HOST: liftbridge-c
      LIFTBRIDGE_KAFKA_ADVERTISE: liftbridge-c:9092,127.0.0.1:9094
    volumes:
      - liftbridge-c-data:/var/lib/liftbridge

volumes:
  liftbridge-a-data:
  liftbridge-b-data:
  liftbridge-c-data:
