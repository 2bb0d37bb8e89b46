name: front
vars: {host: shop.example.com, replicas: 2}
replicas: ${var.replicas}
select: role=web
artifact: ./front
build: [npm, ci]
exec: [node, server.js]
ports: {http: auto}
health: {http: /}
route: {host: "${var.host}"}
