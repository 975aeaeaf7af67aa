version: "3.8"

services:
  nginx:
    image: nginx:1.29-alpine
    entrypoint: /docker-entrypoint.sh
    command: nginx -g 'daemon off;'
    env_file: nginx.env
    environment:
      - SITE=other
      - TZ=Europe/Vienna
      - FROM_OUTSIDE
    configs:
      - site
      - source: site
        target: /etc/nginx/nginx.conf
        uid: "101"
        gid: "101"
        mode: 0440
    secrets:
      - password
    healthcheck:
      test: wget -q -O /dev/null http://127.0.0.1/ || exit 1
      interval: 1m30s
      timeout: 10s
      retries: 3
      start_period: 40s
    ports:
      - "8100-8102:80-82"
      - "9000:9000/udp"

configs:
  site:
    file: ./nginx.conf
secrets:
  password:
    file: ./password.txt
