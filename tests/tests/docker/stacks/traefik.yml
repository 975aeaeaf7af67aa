version: "3.9"

x-update: &update
  update_config:
    order: start-first
    failure_action: rollback
    delay: 10s
  rollback_config:
    parallelism: 0
    order: stop-first

services:
  traefik:
    image: traefik:v3.4
    command:
      - --providers.swarm.endpoint=unix:///var/run/docker.sock
      - --entrypoints.web.address=:80
    ports:
      - { target: 80, published: 80, protocol: tcp, mode: host }
      - { target: 443, published: 443, protocol: udp, mode: host }
    volumes:
      - type: bind
        source: /var/run/docker.sock
        target: /var/run/docker.sock
        read_only: true
    networks:
      - proxy
    deploy:
      mode: global
      placement:
        constraints:
          - node.role == manager
      labels:
        - traefik.enable=true

  whoami:
    image: traefik/whoami
    networks:
      proxy:
        aliases:
          - who
    deploy:
      <<: *update
      replicas: 3
      labels:
        traefik.http.routers.whoami.rule: Host(`who.example.com`)
        traefik.http.services.whoami.loadbalancer.server.port: 80
      restart_policy:
        condition: on-failure
        delay: 5s
        max_attempts: 3
        window: 2m

networks:
  proxy:
    driver: overlay
    attachable: true
    driver_opts:
      encrypted: ""
