"""Commands and requests that a survey runs, in this order, to record the fields of their answers.

The text of a step is its name in the recorded files: add steps, but never change one. `<name>`
stands for a node's id, an address, a file, or that field of the latest answer that had it.
"""

from __future__ import annotations

SERVICE = {
    "name": "web",
    "exec": ["sh", "-c", "echo hello; exec sleep 600"],
    "select": "gpu=a100",
    "ports": {"http": "auto"},
    "update": {"healthy_for": "0s"},
}

JOB = {
    "name": "shards",
    "kind": "job",
    "count": 2,
    "select": "gpu=a100",
    "artifact": "web.json",
    "env_from_secret": {"PASSWORD": "password"},
    "exec": ["sh", "-c", "echo hello"],
}

DATABASE = {
    "name": "db",
    "exec": ["sleep", "600"],
    "select": "gpu=a100",
    "ports": {"http": "auto"},
    "volumes": {"data": {}},
    "route": {"host": "db.example.com"},
    "update": {"healthy_for": "0s"},
}

#: It runs until it is cancelled.
LONG_JOB = {
    "name": "long",
    "kind": "job",
    "count": 2,
    "select": "gpu=a100",
    "exec": ["sleep", "600"],
}

#: The step that needs a running task of that job.
REQUEUE = "job requeue long"

#: No node matches, so no worker changes the network of the machine that runs the survey.
NETWORKED = {
    "name": "shop",
    "sandbox": True,
    "exec": ["sleep", "600"],
    "select": "gpu=none",
    "network": "shop",
    "aliases": ["store"],
    "publish": ["127.0.0.1:8080:80"],
}

#: A step in capitals is a request: method, path, body. The others get `-o json` from `zlayerd`.
STEPS = """
version
config validate <config>
config show -c <config>
config show -c <config> --resolved
config reference
explain service.health
init --data-dir <folder>/new
status
clock
log-level info
GET /health
GET /readyz
GET /api/v1/status
GET /api/v1/status?consistency=linearizable
GET /api/v1/nothing
POST /api/v1/cluster/tokens {"uses":"many"}
POST /api/v1/cluster/tokens {"name":"n","role":"worker","ttl_secs":600,"uses":2}
POST /api/v1/cluster/tokens {"labels":{"site":"x"},"labels_allowed":["gpu"]}
GET /api/v1/cluster/tokens
GET /api/v1/cluster/tokens/<used>
GET /api/v1/cluster/tokens/<jti>
DELETE /api/v1/cluster/tokens/<jti>
token create --role server
token create --name n --ttl 10m --uses 2 --label site=x --allow-label gpu
token inspect <token>
token inspect <token-file>
token inspect <used>
token revoke <jti>
token ls
api-token create reader --scope read --ttl 1h
api-token rotate reader
api-token ls
api-token revoke reader
context add test <url>
context use test
context show test
context ls
context rm test
kv put a/b c
kv get a/b
kv ls
kv del a/b
service apply -f <service> --dry-run
service apply -f <service> --wait
service ls
service inspect web
service ps web
service ps web --why
service endpoints web
GET /api/v1/discovery/prometheus?port=http
service rebalance web --dry-run
service pause web
service resume web
service restart web --wait
service rollback web --wait
service stop web --wait
service scale web=0
service scale web 0
service start web
service rm web --yes
secret put password <service>
secret ls
job apply -f <job> --dry-run
job apply -f <job> --wait
job ls
job ls shards
job ps shards
job wait shards
GET /api/v1/jobs?tasks=true
GET /api/v1/jobs?sort=activity&q=echo
job logs shards 0
job trigger shards --wait
job cancel shards
GET /api/v1/artifacts
job rm shards --yes --wait
secret rm password
job apply -f <long-job>
job requeue long
job cancel long --task 1
job cancel long --now --wait
job rm --ended --yes --wait
service apply -f <networked>
service inspect shop
service ps shop --why
service rm shop --yes --wait
project create lab --quota cpu=8 --weight 2 --max-priority 5
project update lab --weight 3
project update lab --hard-limits --preemptible
project ls
project inspect lab
api-token create ada --scope operate --project lab
apply <database> --project lab --dry-run
apply -f <database> --project lab --dry-run
apply -f <database> --project lab --wait
service ls --project lab
service inspect db --project lab
service ps db --project lab
volume ls
volume inspect db.0.data --project lab
top --project lab
queue
usage
GET /api/v1/discovery/traefik
GET /api/v1/volumes
route ls --project lab
service ls -A
volume import db.0.data --project lab --yes --file <archive>
volume adopt --all
service rm db --yes --wait --project lab
volume rm db.0.data --yes --project lab
api-token revoke ada
project rm lab
apply -f <service> --app shop --dry-run
apply -f <service> --app shop --message first --wait
apply -f <service> -f <database> --app shop --wait
app ls
app status shop
app logs shop
GET /api/v1/applications
GET /api/v1/applications/shop
app rollback shop --to 1 --wait
app rm shop --yes --wait
volume rm db.0.data --yes
ui --no-open
GET /api/v1/whoami
GET /api/v1/cluster/nodes
GET /api/v1/cluster/nodes?limit=1
GET /api/v1/cluster/nodes/<a>
GET /api/v1/cluster/nodes/7777
PUT /api/v1/cluster/nodes/<b>/drain {"draining":true}
PUT /api/v1/cluster/nodes/<b>/drain {"draining":false}
node ls
node ls --status Ready
node ls -l gpu=a100
node ls --label gpu=a100
node inspect a
node drain a --dry-run
POST /api/v1/cluster/drain-preview {"nodes":[<a>]}
POST /api/v1/cluster/nodes/<a>/choose {"machine":"current"}
node drain b --keep-serving
node undrain b
node drain b
node undrain b
node cordon b
node uncordon b
node label b zone=eu
node unlabel b zone
node grant b lock:a/
node ungrant b lock:a/
node rename c d
node prune --older-than 1h --dry-run
node remove b --dry-run
node remove b -y
DELETE /api/v1/cluster/nodes/<c>
client ls
cert ls
GET /api/v1/cluster/events?after=0&limit=100
events
GET /api/v1/raft/peers
POST /api/v1/raft/leader {"to":1}
POST /api/v1/raft/peers {}
DELETE /api/v1/raft/peers/7
GET /api/v1/raft/snapshot
raft snapshot inspect <folder>/download
raft peers
raft transfer-leadership --to 1
raft feature-level hold
raft feature-level show
raft feature-level release
raft snapshot save <folder>/backup
raft snapshot inspect <folder>/backup
raft snapshot restore <folder>/backup --data-dir <folder>/restored
debug bundle <folder>/bundle.tar.gz
ca status
ca rotate
ca cancel
""".strip().splitlines()
