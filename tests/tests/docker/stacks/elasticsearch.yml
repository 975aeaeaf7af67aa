version: "3.9"

services:
  elasticsearch:
    image: elasticsearch:8.18.0
    hostname: "{{.Node.Hostname}}"
    environment:
      discovery.type: single-node
      ES_JAVA_OPTS: -Xms512m -Xmx512m
      bootstrap.memory_lock: "true"
    ulimits:
      memlock:
        soft: -1
        hard: -1
      nofile: 65536
    sysctls:
      net.core.somaxconn: 1024
    cap_add:
      - IPC_LOCK
    cap_drop: [net_raw]
    volumes:
      - data:/usr/share/elasticsearch/data
    deploy:
      endpoint_mode: dnsrr
      resources:
        limits:
          cpus: "0.50"
          memory: 1.5G
          pids: 4096
        reservations:
          cpus: "0.25"
          memory: 64M

volumes:
  data:
    driver: local
    driver_opts:
      type: nfs
      o: addr=10.0.0.9,rw
      device: ":/exports/search"
    labels:
      team: search
