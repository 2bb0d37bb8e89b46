name: postgres
user: postgres
volumes: {data: {}}
env:
  PATH: /usr/lib/postgresql/17/bin:/usr/lib/postgresql/16/bin:/usr/lib/postgresql/15/bin:${PATH}
  PGDATA: ${VOLUME_DATA}
  PGHOST: /tmp
  PGPORT: ${PORT_SQL}
exec:
  - sh
  - -ec
  - |
    test -e "$PGDATA/PG_VERSION" || initdb --auth-local=peer --auth-host=scram-sha-256
    exec postgres -h 127.0.0.1 -k /tmp
ports: {sql: 5432}
health:
  exec: [pg_isready, -h, 127.0.0.1]
stop:
  signal: SIGINT            # "fast shutdown"; after SIGTERM it would wait for every client to leave
  timeout: 5m
