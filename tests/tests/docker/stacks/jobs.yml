version: "3.9"

services:
  migrate:
    image: alpine:3.22
    command: "true"
    deploy:
      replicas: 1
      restart_policy:
        condition: none

  clean:
    image: alpine:3.22
    command: "true"
    deploy:
      mode: global
      restart_policy:
        condition: none
