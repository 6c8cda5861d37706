# A first trial: builds the images `thalweg` and `thalweg:shell`, and starts the cluster. See docs/start/compose.md.
#   docker compose up -d --wait
#
# With this name, it has the same containers and volumes as `-f deploy/compose.yaml`.
name: deploy

include:
  - path: [deploy/compose.yaml, deploy/compose.clients.yaml]

services:
  # Only builds the image for files that were written for Kafka. Both images come from one compilation.
  shell:
    image: thalweg:shell
    pull_policy: never
    build:
      context: .
      dockerfile: deploy/Dockerfile
      target: shell
    scale: 0
