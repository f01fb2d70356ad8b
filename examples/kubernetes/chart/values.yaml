# The image that examples/appliance/build.sh makes, under the name by which your cluster finds it.
image: spilo-appliance:latest
imagePullPolicy: IfNotPresent
imagePullSecrets: [] # names of Secrets

# The name of the cluster and its objects is that of the release; in a dependency it is RELEASE-spilo. It is fixed after the install.
nameOverride: "" # gives RELEASE-nameOverride
fullnameOverride: ""

# Number of PostgreSQL servers, from 1 to 15.
nodes: 3

# The next two values are settings of the whole cluster. Each install and upgrade writes the keys that are set here.
# A key that is not set keeps its value in the cluster. The default is quorum commit, which is strict from three nodes on.
synchronousMode: "" # quorum or true. With false, a failover can lose acknowledged commits
settings: {} # further keys of `spiloctl edit-config`, such as {ttl: 20}

# Parameters of PostgreSQL, such as {work_mem: 16MB, max_connections: 200}. The servers restart only for a parameter that needs it.
parameters: {}

# The volume of each node. A larger size expands the claims. The class is fixed after the install.
volume:
  size: 10Gi
  storageClass: "" # empty: the default class

# A second volume of each node, for its WAL. `enabled` is fixed after the install.
walVolume:
  enabled: false
  size: 10Gi
  storageClass: ""

# shared_buffers follows the memory limit. A processor limit would also slow down the process that fences the primary.
resources:
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 1Gi}
sharedMemory: "" # size of /dev/shm, for parallel queries; empty: a quarter of the memory limit, or 1Gi without one

# Pods prefer different machines and zones. With `required`, a Pod waits rather than share one.
spread:
  machines: preferred
  zones: preferred
topologySpreadConstraints: [] # in place of `spread.zones`
affinity: {} # in addition to `spread.machines`; routers and hooks get only its nodeAffinity

# The values from here to `securityContext` apply to every Pod of the chart: nodes, routers and hooks.
nodeSelector: {}
tolerations: []
priorityClassName: ""
runtimeClassName: ""
podLabels: {}
podAnnotations: {}
user: 101 # set user and group to null where the platform chooses them
group: 103
podSecurityContext: {} # merged into defaults that pass the policy `restricted`
securityContext: {} # the same for containers

# For all objects and Pods.
commonLabels: {}
commonAnnotations: {}

# Additions to the Pods of the nodes. The volume `data` has the database, and `memory` has its socket in the directory `spilo`.
initContainers: []
sidecars: []
extraVolumes: []
extraVolumeMounts: [] # for the container `postgres`

# The account of the nodes. The chart gives it its rights, also if `create` is false.
serviceAccount:
  create: true
  name: "" # empty: the name of the cluster
  labels: {}
  annotations: {} # such as eks.amazonaws.com/role-arn, for backups without a key

# The Services of the primary and of the replicas. Further keys: nodePort, loadBalancerClass, loadBalancerIP, loadBalancerSourceRanges,
# externalTrafficPolicy, ipFamilyPolicy and trafficDistribution.
service: {type: ClusterIP, labels: {}, annotations: {}}
replicaService: {type: ClusterIP, labels: {}, annotations: {}}

# Limits who may connect to the Pods. The lists hold peers of a NetworkPolicy, such as {podSelector: {matchLabels: {app: shop}}}.
networkPolicy:
  enabled: false
  clients: [] # may reach PostgreSQL and the routers; empty: all Pods of the namespace
  sidecars: [] # Pods with a router of their own; they may reach PostgreSQL and the agents' port 8008
  monitoring: [] # may reach the agents' port 8008 and the routers' port 8009
  extraIngress: [] # further rules for the nodes, such as one for the port of a sidecar

tls:
  secretName: "" # a Secret of the type kubernetes.io/tls, for nodes and routers; empty: self-signed certificates

# The address for applications: it moves sessions to the next primary. Its Service is NAME-router, with port 6434, and 6435 for reads.
router:
  # enabled: true # unset: a new release gets the router, and an installed one keeps what it has. README.md has the exceptions
  # pooling: true # adds ports 6432 and 6433, which pool transactions. Unset: a release keeps these ports if it has them
  replicas: 2
  evictSilent: true # two small Pods, NAME-watch, evict a router whose machine is silent for 2 s
  image: "" # empty: `image`. A router that restarts ends its connections, so set this to keep routers out of an upgrade of the nodes
  settings: {} # keys of the router's section `router`, such as {max_clients: 200, access: [hostssl shop app all scram-sha-256]}
  resources: {} # empty: small amounts of each kind that `resources` has
  affinity: {}
  podLabels: {}
  podAnnotations: {}
  service: {type: ClusterIP, labels: {}, annotations: {}}

# The Pods of the Jobs that run during an install, upgrade or rollback. The Pods NAME-watch get these resources, labels and annotations, too.
hooks:
  timeoutSeconds: 3600 # a rollout begins no further step after this time, and goes on until then even if Helm stops waiting
  resources: {} # empty: small amounts of each kind that `resources` has
  podLabels: {} # these win over the values for all Pods, such as {sidecar.istio.io/inject: "false"}
  podAnnotations: {}

# Name of your own Secret with the keys PGPASSWORD_SUPERUSER, PGPASSWORD_STANDBY and, for the role `app`, PGPASSWORD_APP.
# The router needs SPILO_ROUTER_PASSWORD, and sidecars need SPILO_PROXY_PASSWORD.
# Empty: the chart generates them. `helm template` can't read the old passwords, so tools that use it need this value.
passwordSecret: ""

# Roles and databases that the leader creates and keeps as declared. Removing a declaration drops nothing; null removes one.
# A role that can log in gets the Secret NAME-role-ROLE, unless `passwordSecret` names your own with the key `password`.
# A role that already exists gets the password of that Secret, too.
roles: {}
#  shop: {memberOf: [readers], connectionLimit: 50} # also: superuser, createdb, createrole, replication, bypassrls, inherit
#  readers: {login: false}
databases: {}
#  shop:
#    owner: shop
#    extensions: [pg_trgm, {name: citext, schema: public}]
#    initialSql: CREATE TABLE orders (id bigint PRIMARY KEY) # runs once, as the owner, when this declaration creates the database

# Set `repository` or `claim` to make backups. The cluster uses the directory NAMESPACE-NAME there.
backups:
  repository: "" # s3://bucket/path, gs://bucket/path or azure://container/path; keys go into `envSecret`
  claim: "" # a PersistentVolumeClaim that all Pods can mount (ReadWriteMany)
  schedule: 0 1 * * * # full backups, in UTC
  retain: 5 # number of full backups; 0: all
  suffix: "" # added to the directory, such as -2, for a new cluster whose name already has backups

# Set `release` or `host` to create the cluster as a copy of another one.
clone:
  release: "" # restore this release's backups, from the place that `backups` names; it may be this release's own name
  suffix: "" # backups.suffix of that release
  namespace: "" # of that release; empty: the same
  time: "" # such as "2026-05-06 07:08:00+00"; empty: the end of the archive
  host: "" # copy this running server; CLONE_USER and CLONE_PASSWORD go into `envSecret`

# A PodMonitor and the alerts of files/alerts.yml, for the Prometheus operator.
monitoring:
  enabled: false
  labels: {} # by which your Prometheus selects such objects, such as {release: kube-prometheus-stack}
  manualUrl: "" # address of your copy of libspilo's source tree, for the links in the alerts

# Further variables of the image, such as {AWS_REGION: eu-central-1}, and the name of a Secret with passwords and keys.
env: {}
envSecret: ""
