# One container for development: clients on this machine connect to 127.0.0.1:9092, clients in containers on the network
# `thalweg-dev` to thalweg:9092.
#   docker compose -f deploy/compose.dev.yaml up -d
services:
  thalweg:
    image: thalweg
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    command: [dev]
    stop_grace_period: 90s
    ports: ["127.0.0.1:9092:19092", "127.0.0.1:9644:9644"]
    volumes: ["data:/var/lib/thalweg"]
    environment:
      THALWEG_LISTEN: internal://0.0.0.0:9092,host://0.0.0.0:19092
      THALWEG_ADVERTISED: host://127.0.0.1:9092

networks:
  default:
    name: thalweg-dev

volumes:
  data: {}
