name: dask-scheduler
requirements: ["dask[distributed]==2027.1.0"]
exec: [dask, scheduler, "--host=${REPLICA_ADDRESS}", "--port=${PORT_DASK}",
       --no-dashboard, "--dashboard-address=127.0.0.1:0"]
ports: {dask: 8786}         # fixed, because an address from DNS has no port
health: {tcp: true}
update: {order: stop_first} # two schedulers would divide the workers between them
---
name: dask-worker
requirements: ["dask[distributed]==2027.1.0"]
exec: [dask, worker, "dask-scheduler.service.zlayer.internal:8786", "--host=${REPLICA_ADDRESS}",
       --nthreads=1, --memory-limit=1GiB, "--local-directory=${REPLICA_DIR}", --death-timeout=60,
       --no-dashboard, "--dashboard-address=127.0.0.1:0"]
resources: {cpu: 1, memory: 1GiB}
