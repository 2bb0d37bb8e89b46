"""What a release is given to store: configuration files, service files and programs."""

from tests.compat.stored.site import address

#: Of the servers that are started. The others get flags.
SERVERS = {
    "first": f"""
name: first
http: {{bind: "{address("first")}"}}
cluster:
  mode: worker-tier
  role: server
  node_id: 1
  worker_grpc_addr: "{address("first", 1)}"
  peers: [{{id: 1, raft_addr: "{address("first", 2)}", api_addr: "{address("first")}"}}]
""",
    "single": f"""
name: single
http: {{bind: "{address("single")}"}}
cluster: {{mode: single-node}}
""",
    "static": f"""
name: static
http: {{bind: "{address("static")}"}}
cluster: {{mode: static, node_id: 1, peers: [{{id: 1, api_addr: "{address("static", 1)}"}}]}}
""",
}

#: Only loaded: one of each mode, in each language.
CONFIGURATIONS = {
    "sample-single.json": '{"name": "n", "data_dir": "/srv/z", "log": {"level": "debug"}}',
    "sample-raft.toml": """
name = "n"
data_dir = "/srv/z"
[cluster]
mode = "raft"
node_id = 1
peers = [{id = 1, raft_addr = "192.0.2.1:3671", api_addr = "192.0.2.1:3669"}]
""",
    "sample-static.yaml": """
name: n
data_dir: /srv/z
cluster:
  mode: static
  node_id: 1
  heartbeat_interval: 2s
  peers: [{id: 1, api_addr: "192.0.2.1:3669", labels: {zone: a}}]
""",
    "sample-server.yaml": """
name: n
data_dir: /srv/z
cluster:
  mode: worker-tier
  role: server
  node_id: 1
  heartbeat_min_ttl: 20s
  peers: [{id: 1, raft_addr: "192.0.2.1:3671", api_addr: "192.0.2.1:3669"}]
""",
    "sample-worker.yaml": """
name: n
data_dir: /srv/z
cluster: {mode: worker-tier, role: worker, servers: ["192.0.2.1:3670"], labels: {gpu: a100}}
""",
}

#: It runs on the worker, so a replica is stored too.
RUNNING_SERVICE = {
    "replicas": 1,
    "exec": ["sleep", "600"],
    "select": "site=x",
    "update": {"healthy_for": "0s"},
}

#: It sets nearly every key, and has no replica.
FULL_SERVICE = {
    "replicas": 0,
    "singleton": True,
    "python": "shop.mail:main",
    "user": "shop",
    "workdir": "/srv/shop",
    "umask": "0027",
    "env": {"MODE": "live"},
    "select": "gpu in (a100,h100),!spot",
    "os": "linux",
    "arch": "x86_64",
    "place": {"affinity": "pack", "over": "zone", "max_per_node": 1, "max_per_zone": 2},
    "resources": {"cpu": 0.5, "memory": "256MiB", "devices": {"gpu": 1}, "limit": "hard"},
    "ports": {"http": "auto", "stats": 9100},
    "health": {"http": "/health", "port": "http", "every": "4s", "failures": 2},
    "restart": {"on": "failure", "delay": "2s", "give_up": 5},
    "update": {"order": "stop_first", "on_failure": "hold", "parallel": 2},
    "stop": {"signal": "SIGINT", "timeout": "20s"},
    "disconnect": {"lost_after": "5m", "stop_on_worker_after": "1m", "replace": False},
    "logs": {"max_bytes": "1MiB", "files": 2, "keep_stopped": "1h"},
}

#: Files of the jobs, and their artifact. Of the tasks of `shards`, 0 succeeds, 1 fails, and 2 keeps
#: its lane running until the program `go-on` exists.
WORK = {
    "app/task.sh": """
echo "task $TASK_INDEX of $(cat note) with $PASSWORD and $(cat "$REPLICA_FILES/key")"
[ "$TASK_INDEX" != 1 ] || exit 7
[ "$TASK_INDEX" != 2 ] || command -v go-on >/dev/null || exec sleep 600
""",
    "app/note": "the artifact",
    "shards.yaml": """
name: shards
kind: job
count: 4
parallel: 1
select: site=x
artifact: ./app
exec: [sh, task.sh]
env_from_secret: {PASSWORD: password}
files: {key: {secret: password}, settings: {text: "a = 1"}}
""",
    "yearly.yaml": """
name: yearly
kind: job
count: 2
gang: true
retries: 2
backoff: {delay: 2s}
timeout: 1h
priority: 3
keep_runs: 5
schedule: {cron: "30 2 1 1 *", zone: Europe/Berlin, overlap: queue, catch_up: 2h}
artifact: ./app
requirements: [six]
allow: ["services:read"]
exec: ["true"]
""",
}
SECRET = "a-secret-for-tests"

#: Runs a server inside a program, which is how every release can write values. It writes enough
#: for a snapshot, then more values and a fence, and prints what it wrote.
FILL = """
import base64, json, os, pathlib, sys, time
import zlayer_native as zl
from zlayer_native import blocking

name, *followers = sys.argv[1:]
config = zl.load_config(f"{name}.yaml", env={"ZLAYER_DATA_DIR": os.path.abspath(name)})
with blocking.Cluster.open(config) as cluster:
    cluster.wait_ready(60)
    written = {}
    def put(key, value):
        written[key] = [base64.b64encode(value).decode(), cluster.values.put(key, value)]
    put("before/text", "grüße".encode())
    put("before/empty", b"")
    while not all(any(pathlib.Path(n, "control").glob("*.snap")) for n in (name, *followers)):
        cluster.values.put("filler", bytes(65536))
    cluster.values.delete("filler")
    put("after/bytes", bytes(range(256)))
    with cluster.lock("jobs/a") as lock:
        print(json.dumps({"values": written, "fence": lock.fence}))
"""

#: Enrols as a client if it gets a token, and uses its grants.
CLIENT = f"""
import os, sys
from zlayer_native import blocking

token = {{"token_file": sys.argv[1]}} if sys.argv[1:] else {{}}
servers, folder = ["{address("first", 1)}"], os.path.abspath("client")
with blocking.Client(servers=servers, data_dir=folder, name="app", **token) as client:
    if token:
        client.values.put("app/key", "kept")
    print(client.values.get("app/key").value.decode())
"""
