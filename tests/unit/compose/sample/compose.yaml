# All passwords here have "hush" in them. `recorded.json` is what Compose says about this file.
name: shop
x-app: &app
  image: registry.example.com/shop:${TAG:-1}
  env_file: app.variables
  environment:
    DATABASE_URL: postgres://shop:${DB_PASSWORD}@database:5432/shop
    MAIL_TOKEN: ${MAIL_TOKEN:?is needed}
    PRICE: 5$$
  volumes: ["media:/media"]
services:
  db:
    image: postgres:18
    container_name: database
    environment: [POSTGRES_USER=shop, "POSTGRES_PASSWORD=${DB_PASSWORD}"]
    healthcheck: {test: "pg_isready -U $${POSTGRES_USER}", interval: 1500ms, start_period: 5m}
    volumes: ["data:/var/lib/postgresql", "./schema.sql:/docker-entrypoint-initdb.d/1.sql:ro"]
    stop_signal: SIGINT
    mem_limit: 1g
  cache:
    image: redis:8
    command: redis-server --requirepass "hush hush"
    healthcheck: {test: [CMD, redis-cli, -a, hush hush, ping]}
    cap_add: [NET_ADMIN]
  migrate:
    <<: *app
    entrypoint: [python, manage.py]
    command: migrate
    depends_on: {db: {condition: service_healthy}}
  web:
    <<: *app
    init: true
    ports: ["80:8000"]
    secrets: [signing]
    depends_on: {migrate: {condition: service_completed_successfully}}
    labels:
      traefik.http.routers.web.rule: Host(`shop.example.com`) && PathPrefix(`/api`)
  debug:
    image: busybox
    profiles: [tools]
volumes: {data: {}, media: {}}
secrets: {signing: {environment: SIGNING}}
