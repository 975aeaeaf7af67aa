version: "3.8"

services:
  web:
    image: ${IMAGE:-shop/web}:${TAG:-1}
    environment:
      PRICE: $$5
      DEBUG: "false"
      WORKERS: 4
      RATIO: 0.5
    healthcheck:
      disable: true
    networks:
      default:
      public:
    configs:
      - source: outside
        target: /outside
    deploy:
      labels: { tier: front }

  cache:
    image: redis@sha256:0000000000000000000000000000000000000000000000000000000000000000
    networks:
      - public

networks:
  default:
    driver_opts:
      com.docker.network.driver.mtu: "1400"
  public:
    external: true

configs:
  outside:
    external: true
    name: outside_1
