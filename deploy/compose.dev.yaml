# One container for development: clients on this machine connect to 127.0.0.1:9092, clients in containers on the network
# `thalweg-dev` to thalweg:9092.
#   docker compose -f deploy/compose.dev.yaml up -d --wait
name: thalweg-dev

services:
  thalweg:
    image: thalweg
    pull_policy: never
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    command: [dev]
    stop_grace_period: 90s
    ports: ["127.0.0.1:9092:19092", "127.0.0.1:9644:9644", "127.0.0.1:18081:8081"]
    volumes: ["data:/var/lib/thalweg"]
    environment:
      THALWEG_LISTEN: internal://0.0.0.0:9092,host://0.0.0.0:19092
      THALWEG_ADVERTISED: host://127.0.0.1:9092
      # The console and the schema registry have no login here. Publish their ports only on 127.0.0.1.
      THALWEG_CONSOLE: "on"
      THALWEG_SCHEMA_REGISTRY_LISTEN: 0.0.0.0:8081

networks:
  default:
    name: thalweg-dev

volumes:
  data:
    # The name that the volume had before this project got its own name.
    name: ${THALWEG_DEV_VOLUME:-deploy_data}
