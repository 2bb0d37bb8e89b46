data_dir: /var/lib/zlayerd
cluster:
  mode: worker-tier
  role: server
  node_id: 1
  peers: [{id: 1, raft_addr: 10.0.0.1:3671, api_addr: 10.0.0.1:3669}]
  worker_grpc_addr: 10.0.0.1:3670
dns: {bind: 10.0.0.1:3653}
