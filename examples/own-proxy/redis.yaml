name: redis
singleton: true
place: {affinity: pin}          # its data is on its node
env_from_secret: {PASSWORD: redis-password}
# On standard input, the password stays out of the process list.
exec: [bash, -c, 'exec redis-server - --bind "$REPLICA_ADDRESS" <<< "requirepass $PASSWORD"']
ports: {redis: 6379}
health: {tcp: true}
