name: redis
singleton: true             # the old server saves and ends before the new one starts
place: {affinity: pin}      # the data is in the replica's folder, on this node
exec: [redis-server, --bind, 127.0.0.1, --port, "${PORT_REDIS}", --save, "60 1"]
ports: {redis: 6379}
health:
  exec: [redis-cli, -e, -p, "${PORT_REDIS}", ping]
