# Three nodes, their store, and one address for the cluster. Applications use the router: localhost:6434 is the primary, 6435 the replicas.
# The router refuses superusers and replication, so HAProxy has localhost:5000 and 5001 for these.
# This file needs haproxy.cfg beside it, and the files that secrets.sh writes. up.sh runs that script, and applies changes node by node.

x-service: &service
  restart: unless-stopped
  logging: {driver: json-file, options: {max-size: 20m, max-file: "5"}}

x-files:
  - &etcd-certificate ${SECRETS_DIRECTORY:?run secrets.sh first}/etcd.crt:/run/etcd.crt:ro
  - &etcd-key ${SECRETS_DIRECTORY:?run secrets.sh first}/etcd.key:/run/etcd.key:ro
  - &certificate ${SECRETS_DIRECTORY:?run secrets.sh first}/server.crt:/run/server.crt:ro
  - &key ${SECRETS_DIRECTORY:?run secrets.sh first}/server.key:/run/server.key:ro

x-node: &node
  <<: *service
  image: ${SPILO_IMAGE:-spilo-appliance}
  read_only: true
  mem_limit: ${NODE_MEMORY:-1g} # PostgreSQL's shared_buffers are a quarter of this
  shm_size: 256m # for the shared memory of parallel queries
  # ulimits: {rtprio: 1} # lets the guard act in time on a busy machine; an engine without root may refuse this
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 2m # a busy server needs time for its last checkpoint
  depends_on: [etcd]
  # A node is healthy if its server is the primary or streams from it. `up --wait` waits for this.
  healthcheck:
    test: >-
      psql -XAtq -U "$${PGUSER_SUPERUSER:-postgres}" -d postgres
      -c "SELECT NOT pg_is_in_recovery() OR EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')" | grep -x t
    interval: 5s
    timeout: 5s
    start_period: 5m

x-store: &store
  SPILO_ETCD3_HOSTS: 10.77.0.2:2379
  SPILO_ETCD3_PROTOCOL: https
  SPILO_ETCD3_CACERT: /run/etcd.crt
  SPILO_ETCD3_CERT: /run/etcd.crt
  SPILO_ETCD3_KEY: /run/etcd.key

x-environment: &environment
  SCOPE: demo
  PGPASSWORD_SUPERUSER: ${PGPASSWORD_SUPERUSER:?run secrets.sh first}
  PGPASSWORD_STANDBY: ${PGPASSWORD_STANDBY:?run secrets.sh first}
  SPILO_ROUTER_PASSWORD: ${ROUTER_PASSWORD:?run secrets.sh first} # the leader creates the router's role
  SSL_CERTIFICATE_FILE: /run/server.crt
  SSL_PRIVATE_KEY_FILE: /run/server.key
  # The next two apply to a new cluster. With C.UTF-8, a new image does not change the order of text in indexes.
  INITDB_LOCALE: C
  SPILO_CONFIGURATION: "{bootstrap: {dcs: {silence_timeout: 500ms}}}" # the standbys replace a leader that is silent for this time
  BACKUP_DIRECTORY: /backups # in production a directory on another machine, or an S3 bucket
  # The leader creates what is missing, and drops nothing. With DECLARATIONS_FILE and password_file, changes need no restart.
  DECLARATIONS: |
    roles:
      shop: {password_variable: SHOP_PASSWORD}
    databases:
      shop:
        owner: shop
        extensions: [pg_trgm]
        initial_sql: CREATE TABLE orders (id bigint PRIMARY KEY)
  SHOP_PASSWORD: ${SHOP_PASSWORD:?run secrets.sh first}

services:
  n1:
    <<: *node
    hostname: n1
    environment: {<<: [*environment, *store]}
    volumes: ["n1:/home/postgres/pgdata", "backups:/backups", *etcd-certificate, *etcd-key, *certificate, *key]
    networks: {cluster: {ipv4_address: 10.77.0.11}}
  n2:
    <<: *node
    hostname: n2
    environment: {<<: [*environment, *store]}
    volumes: ["n2:/home/postgres/pgdata", "backups:/backups", *etcd-certificate, *etcd-key, *certificate, *key]
    networks: {cluster: {ipv4_address: 10.77.0.12}}
  n3:
    <<: *node
    hostname: n3
    environment: {<<: [*environment, *store]}
    volumes: ["n3:/home/postgres/pgdata", "backups:/backups", *etcd-certificate, *etcd-key, *certificate, *key]
    networks: {cluster: {ipv4_address: 10.77.0.13}}
  # A copy of the cluster as it was at a moment: MOMENT='2026-05-06 07:08:09+00' docker compose up -d rescue
  # It keeps everything in a volume that vanishes with the container, so it can be made again for another moment.
  rescue:
    <<: *node
    profiles: [rescue]
    hostname: rescue
    depends_on: []
    environment:
      <<: *environment
      SCOPE: rescue
      DECLARATIONS: "" # the copy shows only what existed at that moment
      SPILO_SQLITE_PATH: /home/postgres/pgdata/store.db
      CLONE_METHOD: CLONE_WITH_PGBACKREST
      CLONE_SCOPE: demo
      CLONE_TARGET_TIME: ${MOMENT:-}
      CLONE_BACKUP_DIRECTORY: /backups
      BACKUP_DIRECTORY: "" # the copy has no backups of its own
    volumes: ["/home/postgres/pgdata", "backups:/backups:ro", *certificate, *key]
    networks: {cluster: {ipv4_address: 10.77.0.14}}
  # Keeps the sessions of applications when the leader changes.
  router:
    <<: *node
    entrypoint: [spilo-router]
    environment:
      <<: *store
      SPILO_SCOPE: demo
      SPILO_ROUTER_PASSWORD: ${ROUTER_PASSWORD:?run secrets.sh first}
      SPILO_ROUTER_POOLING: ${ROUTER_POOLING:-false} # true: ports 6432 and 6433 pool transactions, which is not safe for every driver
      SPILO_ROUTER_SSLMODE: verify-ca
      SPILO_ROUTER_SSLROOTCERT: /run/server.crt
      SPILO_ROUTER_CERTFILE: /run/server.crt
      SPILO_ROUTER_KEYFILE: /run/server.key
      SPILO_ROUTER_SHUTDOWN_TIMEOUT: "0" # clients have no second router, so this one must be back soon
      SPILO_ROUTER_LISTEN: "*"
      # This machine's clients arrive from the first network, too. Other machines need TLS.
      SPILO_ROUTER_ACCESS: |
        host all all 10.77.0.0/24 scram-sha-256
        hostssl all all 10.0.0.0/8 scram-sha-256
        hostssl all all 172.16.0.0/12 scram-sha-256
        hostssl all all 192.168.0.0/16 scram-sha-256
    healthcheck:
      test: [CMD, bash, -c, 'exec 3<>/dev/tcp/127.0.0.1/8009; printf "GET /health HTTP/1.0\r\n\r\n" >&3; grep "200 OK" <&3']
      interval: 5s
      start_period: 5m
    volumes: [*etcd-certificate, *etcd-key, *certificate, *key]
    # Only this machine can connect. To admit other machines, remove "127.0.0.1:" here.
    ports: ["127.0.0.1:6432-6435:6432-6435"]
    networks: {cluster: {ipv4_address: 10.77.0.4}}
  # One member is enough for a test. In production use three on different machines: then the store survives the loss of one.
  etcd:
    <<: *service
    image: quay.io/coreos/etcd:v3.5.28
    command:
      - /usr/local/bin/etcd
      - --data-dir=/etcd-data
      - --listen-client-urls=https://0.0.0.0:2379
      - --advertise-client-urls=https://10.77.0.2:2379
      - --client-cert-auth # a client that writes to the store can run commands on each node
      - --trusted-ca-file=/run/etcd.crt
      - --cert-file=/run/etcd.crt
      - --key-file=/run/etcd.key
      - --election-timeout=250 # at most half of silence_timeout
      - --heartbeat-interval=50
      - --auto-compaction-retention=1h # otherwise etcd keeps every old value, until it is full and refuses writes
    mem_limit: 1g
    volumes: ["etcd:/etcd-data", *etcd-certificate, *etcd-key]
    networks: {cluster: {ipv4_address: 10.77.0.2}}
  haproxy:
    <<: *service
    image: docker.io/library/haproxy:2.8
    mem_limit: 256m
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    ports: ["127.0.0.1:5000:5000", "127.0.0.1:5001:5001"]
    networks: {cluster: {ipv4_address: 10.77.0.3}}

volumes: {n1: {}, n2: {}, n3: {}, backups: {}, etcd: {}}

networks:
  cluster:
    ipam:
      # Other containers in this network get addresses from the second half, never that of a node that is stopped.
      config: [{subnet: 10.77.0.0/24, ip_range: 10.77.0.128/25, gateway: 10.77.0.1}]
      options: {driver: host-local} # podman adds this option, and Compose 1 refuses a network that differs from this file
