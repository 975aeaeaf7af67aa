# The stack in the stored data. Deploy 1 has RELEASE=1, deploy 2 has RELEASE=2.
services:
  web:
    image: busybox:test
    init: true
    command: [sh, -c, "echo release ${RELEASE} $$(cat /motto /run/secrets/password) >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"]
    configs: [{ source: motto, target: /motto }]
    secrets: [password]
    deploy:
      endpoint_mode: dnsrr
      labels: { swarmer.host: shop.example.com, swarmer.port: "8080" }
      placement: { constraints: [node.role == manager] }
      update_config: { monitor: 1s }
  db:
    image: busybox:test
    init: true
    command: [sleep, "1000000"]
    volumes: [db:/data]
    deploy:
      endpoint_mode: dnsrr
      placement: { constraints: [node.role == manager, node.labels.volume.shop_db == here] }
configs: { motto: { file: motto.txt } }
secrets: { password: { file: password.txt } }
volumes: { db: {} }
