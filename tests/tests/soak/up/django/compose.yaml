services:
  db:
    image: registry.service.dev.test:5000/postgres:15
    restart: unless-stopped
    environment: { POSTGRES_PASSWORD: made-up }
    volumes: [db:/data]
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 10s }
  migrate:
    build: ./app
    command: python3 -m django migrate
    environment: { DATABASE_PASSWORD: made-up }
    depends_on:
      db: { condition: service_healthy }
  web:
    build: ./app
    restart: unless-stopped
    expose: [8000]
    environment: { DATABASE_PASSWORD: "${WEB_PASSWORD}" }
    depends_on:
      migrate: { condition: service_completed_successfully }
volumes:
  db:
