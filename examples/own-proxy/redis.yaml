name: redis
volumes: {data: {}}
env_from_secret: {PASSWORD: redis-password}
# On standard input, the password stays out of the process list.
exec: [bash, -c, 'exec redis-server - --bind "$REPLICA_ADDRESS" --dir "$VOLUME_DATA" <<< "requirepass $PASSWORD"']
ports: {redis: 6379}
health: {tcp: true}
