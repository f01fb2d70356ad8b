# Three nodes, their store, and one name for the cluster: localhost:5000 is the primary, localhost:5001 the replicas.
name: spilo

x-node: &node
  image: ${SPILO_IMAGE:-spilo-appliance}
  read_only: true
  shm_size: 256m # for the shared memory of parallel queries
  # ulimits: {rtprio: 1} # lets the guard act in time on a busy machine; an engine without root may refuse this
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  depends_on: [etcd]

x-environment: &environment
  SCOPE: demo
  ETCD3_HOSTS: 10.77.0.2:2379
  PGPASSWORD_SUPERUSER: ${PGPASSWORD_SUPERUSER:-change-me}
  PGPASSWORD_STANDBY: ${PGPASSWORD_STANDBY:-change-me-too}
  BACKUP_DIRECTORY: /backups # in production a directory on another machine, or an S3 bucket

services:
  n1:
    <<: *node
    hostname: n1
    environment: *environment
    volumes: ["n1:/home/postgres/pgdata", "backups:/backups"]
    networks: {cluster: {ipv4_address: 10.77.0.11}}
  n2:
    <<: *node
    hostname: n2
    environment: *environment
    volumes: ["n2:/home/postgres/pgdata", "backups:/backups"]
    networks: {cluster: {ipv4_address: 10.77.0.12}}
  n3:
    <<: *node
    hostname: n3
    environment: *environment
    volumes: ["n3:/home/postgres/pgdata", "backups:/backups"]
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
      ETCD3_HOSTS: ""
      SPILO_SQLITE_PATH: /home/postgres/pgdata/store.db
      CLONE_METHOD: CLONE_WITH_PGBACKREST
      CLONE_SCOPE: demo
      CLONE_TARGET_TIME: ${MOMENT:-}
      CLONE_BACKUP_DIRECTORY: /backups
      BACKUP_DIRECTORY: "" # the copy has no backups of its own
    volumes: ["/home/postgres/pgdata", "backups:/backups:ro"]
    networks: {cluster: {ipv4_address: 10.77.0.14}}
  # One member is enough for a test. In production use three on different machines: then the store survives the loss of one.
  etcd:
    image: quay.io/coreos/etcd:v3.5.17
    command: [/usr/local/bin/etcd, --data-dir=/etcd-data, --listen-client-urls=http://0.0.0.0:2379, --advertise-client-urls=http://10.77.0.2:2379]
    restart: unless-stopped
    volumes: ["etcd:/etcd-data"]
    networks: {cluster: {ipv4_address: 10.77.0.2}}
  haproxy:
    image: docker.io/library/haproxy:2.8
    restart: unless-stopped
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    ports: ["5000:5000", "5001:5001"]
    networks: {cluster: {ipv4_address: 10.77.0.3}}

volumes: {n1: {}, n2: {}, n3: {}, backups: {}, etcd: {}}

networks:
  cluster:
    # Other containers in this network get addresses from the second half, never that of a node that is stopped.
    ipam: {config: [{subnet: 10.77.0.0/24, ip_range: 10.77.0.128/25, gateway: 10.77.0.1}]}
