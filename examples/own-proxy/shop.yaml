name: shop
replicas: 3
artifact: ./app
requirements: requirements.txt  # in the artifact
exec: [uvicorn, "main:app", --host, "${REPLICA_ADDRESS}", --port, "${PORT_HTTP}"]
env_from_secret: {REDIS_PASSWORD: redis-password}
files:
  settings.toml: {from: ./settings.toml}
ports: {http: auto}
health: {http: /ready}
update: {healthy_for: 2s}
stop: {unready_first: 5s}       # time for the proxies to drop a replica before it stops
