name: nginx
replicas: 2
user: www-data
# nginx reads no variables, so the port is written into a copy of its configuration.
exec:
  - sh
  - -c
  - |
    sed "s/@PORT@/$PORT_HTTP/" /srv/site/nginx.conf > nginx.conf
    exec nginx -e stderr -p "$PWD" -c nginx.conf
ports: {http: auto}
health: {http: /}
stop: {signal: SIGQUIT}     # finishes open requests; SIGTERM would cut them off
