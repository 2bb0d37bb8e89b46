name: migrate
kind: job
needs: [db]
select: role=web
artifact: ./api
requirements: requirements.txt
env_from_secret: {DB_PASSWORD: db-password}
exec: [python, manage.py, migrate]
---
name: api
vars: {host: shop.example.com, replicas: 2}
needs: [db, migrate]
replicas: ${var.replicas}
select: role=web
artifact: ./api
requirements: requirements.txt
env_from_secret: {DB_PASSWORD: db-password}
env: {ALLOWED_HOST: "${var.host}"}
exec: [gunicorn, shop.wsgi, --bind, "${REPLICA_ADDRESS}:${PORT_HTTP}"]
ports: {http: auto}
health: {http: /api/ready}
route: {host: "${var.host}", path: /api}
