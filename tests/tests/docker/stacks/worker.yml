version: "3.9"

services:
  worker:
    image: python:3.13-slim
    command: ["python", "-c", "import time; time.sleep(9)"]
    working_dir: /app
    user: "1000:1000"
    init: true
    read_only: true
    tty: true
    stdin_open: true
    stop_signal: SIGINT
    stop_grace_period: 1m
    dns: 10.0.0.2
    dns_search: [example.com, example.org]
    extra_hosts:
      - "db.example.com:10.0.0.5"
      - "mail.example.com:10.0.0.6"
    labels:
      team: mail
    logging:
      driver: json-file
      options:
        max-size: 10m
        max-file: "3"
    volumes:
      - type: tmpfs
        target: /tmp
        tmpfs:
          size: 64000000
      - type: volume
        source: queue
        target: /queue
        volume:
          nocopy: true
    deploy:
      replicas: 4
      placement:
        max_replicas_per_node: 2
        preferences:
          - spread: node.labels.zone

volumes:
  queue:
    name: mail-queue
