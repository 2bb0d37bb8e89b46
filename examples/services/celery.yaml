name: celery
workdir: /srv/shop
env:
  PATH: /srv/shop/venv/bin:${PATH}
  BROKER: redis://127.0.0.1:6379
exec: [celery, -A, tasks, worker, --concurrency, "2", --loglevel, INFO,
       --hostname, "shop-${ZLAYER_FENCE}@%h"]
stop: {timeout: 15m}        # more than the longest task takes
