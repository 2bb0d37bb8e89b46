name: db
vars: {db_port: 5440}           # Debian's own instance has 5432
select: role=main
volumes: {data: {}}
env_from_secret: {PGPASSWORD: db-password}
env:
  PATH: /usr/lib/postgresql/17/bin:/usr/lib/postgresql/16/bin:/usr/lib/postgresql/15/bin:${PATH}
  PGDATA: ${VOLUME_DATA}/postgres
  PGHOST: ${REPLICA_ADDRESS}
  PGPORT: ${PORT_SQL}
  PGUSER: postgres
files:
  password: {secret: db-password}     # read once, when the database is created
  pg_hba.conf: {text: "host all all all scram-sha-256\n"}
exec:
  - sh
  - -ec
  - |
    test -e "$PGDATA/PG_VERSION" || initdb -U postgres -E UTF8 -A scram-sha-256 --pwfile "$REPLICA_FILES/password"
    exec postgres -h "$PGHOST" -k "" -c hba_file="$REPLICA_FILES/pg_hba.conf"
ports: {sql: "${var.db_port}"}
health: {exec: [pg_isready]}
stop: {signal: SIGINT}          # after SIGTERM it would wait for every client to leave
