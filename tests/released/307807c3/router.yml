# A router's file with each setting of this release, except those of a router without a store.
scope: demo
etcd3: {hosts: '10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379'}
site: a
postgresql:
  authentication:
    router:
      username: spilo_router
      password: a-long-random-password
      former_password: the-one-before
      sslmode: verify-ca
      sslrootcert: /etc/spilo/ca.crt
      sslcert: /etc/spilo/node.pem
      sslkey: /etc/spilo/node.pem
router:
  access:
  - hostssl shop,reports app 10.0.0.0/24 scram-sha-256
  - host sameuser all 127.0.0.1/32 md5
  - hostnossl all all all reject
  listen: '*'
  session_port: 7434
  session_read_port: 7435
  socket_dir: /run/spilo-router-demo
  custom_parameters: [app.tenant, app.user]
  pooling: true
  write_port: 7432
  read_port: 7433
  status_listen: 127.0.0.1:8019
  certfile: /etc/spilo/node.pem
  keyfile: /etc/spilo/node.pem
  cafile: /etc/spilo/ca.crt
  pool_size: 30
  session_pool_size: 10
  max_clients: 500
  max_lag: 8MB
  max_lag_time: 20s
  failover_timeout: 40
  shutdown_timeout: 20
  run_dir: /run/spilo-router-demo
  pgbouncer_binary: /usr/sbin/pgbouncer
  pgbouncer: {max_db_connections: 50}
