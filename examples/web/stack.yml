# docker stack deploy -c stack.yml web
version: "3.8"

services:
  hello:
    image: ${HELLO_IMAGE:-registry.service.dev.vagrant:5000/hello:1}
    environment:
      # hello.service.DC.STACK, and web.hello.service.DC.STACK by its tag.
      SERVICE_NAME: hello
      SERVICE_TAGS: web
    ports:
      # In host mode each task is an instance of its own in the catalog, with its own health.
      - target: 8080
        published: 8080
        mode: host
    deploy:
      labels:
        # The public host name. It is served over HTTPS after `swarmer proxy on`.
        swarmer.host: ${HELLO_HOST:-hello.example.com}
      replicas: 2
      placement:
        max_replicas_per_node: 1
      update_config:
        # One after the other, and back again if the new one is not healthy.
        parallelism: 1
        order: stop-first
        monitor: 15s
        failure_action: rollback
