data_dir: /var/lib/zlayerd
cluster:
  mode: raft
  node_id: 1                    # 2 and 3 on the other machines
  peers:
    - {id: 1, raft_addr: "10.0.0.1:3671", api_addr: "10.0.0.1:3669"}
    - {id: 2, raft_addr: "10.0.0.2:3671", api_addr: "10.0.0.2:3669"}
    - {id: 3, raft_addr: "10.0.0.3:3671", api_addr: "10.0.0.3:3669"}
