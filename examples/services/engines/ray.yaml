name: ray-head
select: ray=head
requirements: [ray==2.61.0]
python_version: "3.14"
# Without this file Ray queries cloud metadata services, even with usage statistics off.
exec:
  - sh
  - -c
  - |
    echo {} > ~/ray_bootstrap_config.yaml
    exec ray start --block --head --node-ip-address=$REPLICA_ADDRESS --port=$PORT_RAY \
      --num-cpus=0 --object-store-memory=200000000 --min-worker-port=0 --max-worker-port=0 \
      --include-dashboard=false --disable-usage-stats
env: {HOME: "${REPLICA_DIR}"}
env_from_secret: {RAY_AUTH_TOKEN: ray-token}
ports: {ray: 6380}
health: {tcp: true}
update: {order: stop_first}
---
name: ray-worker
requirements: [ray==2.61.0]
python_version: "3.14"
exec: [ray, start, --block, "--address=ray-head.service.zlayer.internal:6380",
       "--node-ip-address=${REPLICA_ADDRESS}", --num-cpus=1, --object-store-memory=200000000,
       --min-worker-port=0, --max-worker-port=0, --disable-usage-stats]
env_from_secret: {RAY_AUTH_TOKEN: ray-token}
resources: {cpu: 1, memory: 2GiB}
place: {max_per_node: 1}
