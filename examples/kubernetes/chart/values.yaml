# The image that examples/appliance/build.sh makes, under the name by which your cluster finds it.
image: spilo-appliance:latest
imagePullPolicy: IfNotPresent
imagePullSecrets: [] # names of Secrets

# Number of PostgreSQL servers, from 1 to 15.
nodes: 3

# The next two values are settings of the whole cluster. Each install and upgrade writes the keys that are set here.
# A key that is not set keeps its value in the cluster. A new cluster replicates asynchronously.
synchronousMode: "" # quorum, true or false
settings: {} # further keys of `spiloctl edit-config`, such as {ttl: 20, synchronous_mode_strict: true}

# Parameters of PostgreSQL, such as {work_mem: 16MB, max_connections: 200}. A change restarts the Pods one by one.
parameters: {}

# The volume of each node. Kubernetes refuses an upgrade that changes these values: enlarge the claims themselves.
volume:
  size: 10Gi
  storageClass: "" # empty: the default class

# shared_buffers follows the memory limit. A processor limit would also slow down the process that fences the primary.
resources:
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 1Gi}

# Pods prefer different machines and zones. With `required`, a Pod waits rather than share one.
spread:
  machines: preferred
  zones: preferred
nodeSelector: {}
tolerations: []
priorityClassName: ""

# User and group of the Pods. Set both to null where the platform chooses them.
user: 101
group: 103

# Name of your own Secret with the keys PGPASSWORD_SUPERUSER, PGPASSWORD_STANDBY and, for the role `app`, PGPASSWORD_APP.
# Empty: the chart generates them. `helm template` can't read the old passwords, so tools that use it need this value.
passwordSecret: ""

# Set `repository` or `claim` to make backups. The cluster uses the directory NAMESPACE-RELEASE there.
backups:
  repository: "" # s3://bucket/path, gs://bucket/path or azure://container/path; keys go into `envSecret`
  claim: "" # a PersistentVolumeClaim that all Pods can mount (ReadWriteMany)
  schedule: 0 1 * * * # full backups, in UTC
  retain: 5 # number of full backups; 0: all

# Set `release` or `host` to create the cluster as a copy of another one.
clone:
  release: "" # restore this release's backups, from the place that `backups` names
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
