# This file is both the static and the dynamic configuration. Traefik sets the forwarding headers and keeps
# backend connections alive by default.
global:
  checkNewVersion: false
  sendAnonymousUsage: false
entryPoints:
  web:
    address: ":443"
accessLog:
  bufferingSize: 100
providers:
  file:
    filename: traefik.yaml
    watch: false

http:
  routers:
    app:
      rule: Host(`app.test`)
      service: app
      tls: {}
  services:
    app:
      loadBalancer:
        servers:
          - url: http://127.0.0.1:8080
tls:
  certificates:
    - certFile: site.crt
      keyFile: site.key
