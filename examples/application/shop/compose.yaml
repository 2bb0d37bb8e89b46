name: shop

x-shop: &shop
  image: registry.example.com/shop:1
  init: true
  environment: {PGHOST: db, PGDATABASE: shop}
  secrets: [db-user, db-password]

services:
  db:
    image: postgres:18
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: "${DB_PASSWORD}"}
    volumes: ["data:/var/lib/postgresql"]
    healthcheck: {test: pg_isready -h 127.0.0.1 -U shop, interval: 10s}
  migrate:
    <<: *shop
    command: python -m shop migrate
    depends_on: {db: {condition: service_healthy}}
  api:
    <<: *shop
    depends_on: {migrate: {condition: service_completed_successfully}}
    expose: [8000]
    deploy: {replicas: 2}
    healthcheck: {test: "wget -qO- http://127.0.0.1:8000/ready", interval: 10s}
    labels: {traefik.http.routers.shop.rule: "Host(`shop.example.com`)"}
  worker:
    <<: *shop
    command: python -m shop work
    depends_on: {migrate: {condition: service_completed_successfully}}

volumes: {data: {}}
secrets:
  db-user: {environment: DB_USER}
  db-password: {environment: DB_PASSWORD}
