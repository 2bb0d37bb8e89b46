name: redis
exec: [redis-server, --bind, 127.0.0.1, --port, "${PORT_REDIS}", --dir, "${VOLUME_DATA}", --save, "60 1"]
volumes: {data: {}}
ports: {redis: 6379}
health:
  exec: [redis-cli, -e, -p, "${PORT_REDIS}", ping]
