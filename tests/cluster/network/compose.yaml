# `web` and `cache` run on the worker a, and the others on b and c.
name: shop

x-near: &near
  placement: {constraints: [node.labels.at == a]}
  update_config: {monitor: 1s, order: start-first}
x-far: &far
  placement: {constraints: [node.labels.at != a]}
  update_config: {monitor: 1s}

services:
  web:
    image: ${REGISTRY}/nginx:1
    environment: {ANSWER: "proxy_pass http://app/one"}
    ports: ["${PUBLIC_PORT}:80", "127.0.0.1:${ADMIN_PORT}:81"]
    healthcheck: {test: "wget -qO- http://127.0.0.1:81/", interval: 5s}
    depends_on: [api]
    networks: [front]
    deploy: *near
  api:
    image: ${REGISTRY}/nginx:1
    environment: {ANSWER: "return 200 ${STAGE}$$uri"}
    networks: {front: {aliases: [app]}, back: {}}
    deploy: {<<: *far, replicas: 2}
  db:
    image: ${REGISTRY}/library/postgres:18
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: open-sesame}
    volumes: ["data:/var/lib/postgresql"]
    healthcheck: {test: pg_isready -h 127.0.0.1 -U shop, interval: 5s}
    networks: [back]
    deploy: *far
  cache:
    image: ${REGISTRY}/redis:7
    networks: [back]
    deploy: *near

networks: {front: {}, back: {}}
volumes: {data: {}}
