version: "3"

services:
  server:
    image: gitea/gitea:1.24
    environment:
      - USER_UID=1000
      - USER_GID=1000
      - GITEA__database__DB_TYPE=postgres
      - GITEA__database__HOST=db:5432
    restart: unless-stopped
    networks:
      - gitea
    volumes:
      - ./gitea:/data
      - /etc/timezone:/etc/timezone:ro
      - /etc/localtime:/etc/localtime:ro
    ports:
      - "3002:3000"
      - "222:22"

  db:
    image: postgres:14
    restart: on-failure:5
    environment:
      - POSTGRES_USER=gitea
      - POSTGRES_PASSWORD=gitea
    networks:
      - gitea
    volumes:
      - /srv/postgres:/var/lib/postgresql/data:rslave

networks:
  gitea:
    internal: true
    ipam:
      driver: default
      config:
        - subnet: 10.77.0.0/24
    labels:
      team: code
