# The demo's shop, an ordinary Compose project. Change this file or the scripts, and run `swarmer up` again.
name: shop

services:
  web:
    image: registry.service.dev.demo:5000/busybox:1
    command: httpd -f -p 8080 -h /www
    # This server does not handle SIGTERM.
    stop_signal: SIGKILL
    restart: unless-stopped
    environment:
      OFFER: Tea is 20% off today.
    expose: ["8080"]
    volumes:
      - ./web.cgi:/www/cgi-bin/index.cgi:ro
    deploy:
      replicas: 3
      update_config: { parallelism: 3 }

  db:
    image: registry.service.dev.demo:5000/busybox:1
    command: httpd -f -p 8080 -h /www
    stop_signal: SIGKILL
    restart: unless-stopped
    volumes:
      - ./db.cgi:/www/cgi-bin/index.cgi:ro
      - data:/data

volumes:
  data:
