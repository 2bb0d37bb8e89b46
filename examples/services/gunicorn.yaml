name: gunicorn
replicas: 2
workdir: /srv/shop
exec: [/srv/shop/start.sh]
ports: {http: auto}
health: {http: /}
stop: {timeout: 40s}        # more than gunicorn's own --graceful-timeout of 30 s
