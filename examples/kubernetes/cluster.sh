#!/usr/bin/env bash
# A real Kubernetes on this machine, for demo.sh and tests. Each node has its own kernel namespaces, and the cluster has no route out.
#   cluster.sh check NODES         prints why such a cluster can't run here, and fails then
#   cluster.sh run NODES COMMAND…  starts the cluster, runs COMMAND in its network, and removes the cluster. 0 nodes: the control plane alone
# COMMAND has kubectl and helm, the cluster's files in $CLUSTER, and these commands:
#   cluster.sh on NODE COMMAND… | kill-node NODE | start-node NODE | kill-api | start-api
# IMAGE_ROOT names the files of the appliance (build.sh --root DIR). The nodes get them as the image spilo-appliance:latest.
# The control plane has the address 10.77.0.1, and the node nN has 10.77.0.1N. Its Pods have 10.78.N.x, and Services 10.79.0.x.
set -euo pipefail
self=$(realpath "$0")
here=$(dirname "$self")
# shellcheck source=../../tests/support/install.sh
source "$here/../../tests/support/install.sh"
# shellcheck source=daemons.sh
source "$here/daemons.sh"
PATH=$PATH:/usr/sbin:/sbin

refuse() { echo "$*" >&2; exit 1; }
check() { # check NODES
  local name servers=(kube-apiserver kube-controller-manager kube-scheduler kubectl helm) tools=(etcd ip jq openssl curl)
  [ "$1" = 0 ] || { servers+=(kubelet kube-proxy coredns); tools+=(containerd runc busybox iptables conntrack /usr/lib/cni/bridge); }
  for name in "${servers[@]}"; do
    kubernetes_program "$name" >/dev/null || refuse "$name is missing; put Kubernetes 1.34, Helm and CoreDNS into the PATH, or install micromamba"
  done
  for name in "${tools[@]}"; do command -v "$name" >/dev/null || refuse "$name is missing; install the packages ${pod_packages[*]}"; done
  "${become[@]}" unshare --net --mount --pid --cgroup --fork true || refuse "can't create kernel namespaces; run this as root, or with sudo"
  [ "$1" != 0 ] || return 0
  for name in "${controllers[@]}"; do
    "${become[@]}" test -w "/sys/fs/cgroup/$name/tasks" || refuse "the nodes need a writable cgroup v1, but this machine has no /sys/fs/cgroup/$name"
  done
  [ -d /proc/sys/net/bridge ] || refuse "the nodes need the kernel module br_netfilter; load it with modprobe"
}

# ---- outside of the cluster's namespaces

make_cgroup() { # make_cgroup DIRECTORY
  mkdir -p "$1"
  [ ! -e "$1/cpuset.cpus" ] || { cat "$1/../cpuset.cpus" >"$1/cpuset.cpus"; cat "$1/../cpuset.mems" >"$1/cpuset.mems"; }
}
remove_cluster() {
  local group stuck=0
  trap '' INT TERM
  [ -z "$world" ] || { kill -KILL "$(pgrep -P "$world")" 2>/dev/null || true; wait "$world" 2>/dev/null || true; }
  while read -r group; do await 60 find "$group" -depth -type d -delete || stuck=1; done <"$CLUSTER/cgroups"
  rm -rf --one-file-system "$CLUSTER" "$CLUSTER_DATA"
  [ "$stuck" = 0 ] || exit 1
}
run() { # run NODES COMMAND…
  local controller own
  # Databases and etcd go to TMPDIR, which may be in memory. The layers of images need a disk.
  CLUSTER=$(mktemp -d /var/tmp/spilo-cluster.XXXXXX) CLUSTER_DATA=$(mktemp -d "${TMPDIR:-/var/tmp}/spilo-volumes.XXXXXX") world=""
  : >"$CLUSTER/cgroups"
  trap remove_cluster EXIT
  # The cgroups of the nodes lie below the caller's own, so that the caller's limits hold for them.
  [ "$1" = 0 ] || for controller in "${controllers[@]}"; do
    own=/sys/fs/cgroup/$controller$(sed -nE "s/^[0-9]+:(name=|[a-z_]+,)?$controller(,[a-z_]+)?://p" /proc/self/cgroup)
    make_cgroup "${own%/}/${CLUSTER##*/}"
    realpath "${own%/}/${CLUSTER##*/}" >>"$CLUSTER/cgroups"
  done
  sort -u -o "$CLUSTER/cgroups" "$CLUSTER/cgroups" # two controllers can share a directory
  # Each machine gets the CPU weight of a few busy programs. With that of one for the whole cluster,
  # other work on this host starves a leader until its lease expires.
  while read -r own; do
    [ ! -e "$own/cpu.shares" ] || echo $((($1 + 1) * 4096)) >"$own/cpu.shares"
  done <"$CLUSTER/cgroups"
  # The environment is new: a proxy or a KUBECONFIG of the caller must not lead out of the cluster.
  env -i "PATH=$(dirname "$(kubernetes_program kube-apiserver)"):$PATH" "HOME=$CLUSTER" "KUBECONFIG=$CLUSTER/admin.conf" "NODES=$1" \
    "CLUSTER=$CLUSTER" "CLUSTER_DATA=$CLUSTER_DATA" "IMAGE_ROOT=${IMAGE_ROOT:-}" \
    unshare --net --mount --pid --uts --ipc --fork --kill-child --mount-proc "$self" _world "${@:2}" &
  world=$!
  wait "$world"
}

# ---- inside

kubeconfig() { # kubeconfig NAME USER GROUP
  local token
  token=$(openssl rand -hex 16)
  echo "$token,$2,$1,$3" >>tokens.csv
  (umask 077 && jq -n --arg ca "$CLUSTER/ca.crt" --arg token "$token" '{apiVersion: "v1", kind: "Config", "current-context": "test",
    users: [{name: "test", user: {$token}}], contexts: [{name: "test", context: {cluster: "test", user: "test"}}],
    clusters: [{name: "test", cluster: {server: "https://10.77.0.1:6443", "certificate-authority": $ca}}]}' >"$1.conf")
}
make_credentials() {
  local n certificate=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30)
  "${certificate[@]}" -subj /CN=test-ca -keyout ca.key -out ca.crt
  "${certificate[@]}" -subj /O=system:masters/CN=kube-apiserver -keyout api.key -out api.crt -CA ca.crt -CAkey ca.key \
    -addext subjectAltName=IP:10.77.0.1,IP:10.79.0.1,DNS:kubernetes.default.svc -addext basicConstraints=CA:FALSE
  openssl genrsa -out accounts.key 2048
  kubeconfig admin admin system:masters
  kubeconfig manager system:kube-controller-manager none
  kubeconfig scheduler system:kube-scheduler none
  kubeconfig proxy system:kube-proxy none
  for n in $(seq "$NODES"); do kubeconfig "n$n" "system:node:n$n" system:nodes; done
} 2>credentials.log

start_api() {
  cd "$CLUSTER"
  daemon api kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=10.77.0.1 --advertise-address=10.77.0.1 \
    --service-cluster-ip-range=10.79.0.0/24 --tls-cert-file=api.crt --tls-private-key-file=api.key --client-ca-file=ca.crt \
    --token-auth-file=tokens.csv --authorization-mode=Node,RBAC --enable-admission-plugins=NodeRestriction \
    --service-account-issuer=https://kubernetes.default.svc --service-account-signing-key-file=accounts.key \
    --service-account-key-file=accounts.key --kubelet-client-certificate=api.crt --kubelet-client-key=api.key \
    --kubelet-preferred-address-types=InternalIP
  await 180 curl -sf -m 2 --cacert ca.crt https://10.77.0.1:6443/readyz
}

start_node() { # start_node NODE
  local number=${1#n} holder
  mkdir -p "$CLUSTER/$1"/{lib,log,cni}
  ip link delete "v$number" 2>/dev/null || true
  daemon "$CLUSTER/$1/node" "$self" _node "$1"
  holder=$(<"$CLUSTER/$1/node.pid")
  await 30 test ! "/proc/$holder/ns/net" -ef /proc/self/ns/net
  ip link add "v$number" type veth peer name eth0 address "02:00:0a:4d:00:1$number" netns "$holder"
  ip link set "v$number" master cluster up
  ip route replace "10.78.$number.0/24" via "10.77.0.1$number"
}
first_process() { pgrep -P "$(<"$CLUSTER/$1/node.pid")"; }

make_image() { # make_image NAME DIRECTORY CONFIG: writes an archive as `docker save` does
  tar -C "$2" --numeric-owner --owner=0 --group=0 -cf layer.tar .
  jq -n --argjson config "$3" --arg layer "sha256:$(sha256sum <layer.tar | cut -d ' ' -f 1)" --arg architecture "$(dpkg --print-architecture)" \
    '{$architecture, os: "linux", $config, rootfs: {type: "layers", diff_ids: [$layer]}}' >config.json
  jq -n --arg name "$1" '[{Config: "config.json", RepoTags: [$name], Layers: ["layer.tar"]}]' >manifest.json
  tar -cf "images/${1%:*}.tar" --remove-files manifest.json config.json layer.tar
}
make_images() {
  mkdir images pause
  cp "$(command -v busybox)" pause/sleep
  make_image pause:1 pause '{"Entrypoint": ["/sleep", "2147483647"]}'
  make_image spilo-appliance:latest "$IMAGE_ROOT" "$(jq -Rn '[inputs | capture("^(?<key>ENV|USER|ENTRYPOINT) (?<value>.*)")] | from_entries |
    {Env: (.ENV | split(" ")), User: .USER, Entrypoint: (.ENTRYPOINT | fromjson)}' "$here/../appliance/Containerfile")"
}

# There is no provisioner, so each node gets some volumes of the default class in advance.
make_volumes() {
  local name
  echo '{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner",
    "volumeBindingMode": "WaitForFirstConsumer", "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}}'
  for name in $(seq -f 'n%g' "$NODES" | sed 's/.*/&-a &-b &-c &-d &-e &-f &-g &-h/'); do
    mkdir "$CLUSTER_DATA/$name"
    jq -n --arg name "$name" --arg path "$CLUSTER_DATA/$name" '{apiVersion: "v1", kind: "PersistentVolume", metadata: {$name},
      spec: {storageClassName: "local", capacity: {storage: "10Gi"}, accessModes: ["ReadWriteOnce"], local: {$path}, nodeAffinity: {required:
      {nodeSelectorTerms: [{matchExpressions: [{key: "kubernetes.io/hostname", operator: "In", values: [$name[:2]]}]}]}}}}'
  done
}

start_cluster() {
  local n
  cd "$CLUSTER"
  ip link set lo up
  ip link add cluster address 02:00:0a:4d:00:01 type bridge
  ip address add 10.77.0.1/24 dev cluster
  ip link set cluster up
  make_credentials
  daemon etcd etcd --data-dir "$CLUSTER_DATA/etcd" --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
    --listen-peer-urls http://127.0.0.1:2380 --initial-advertise-peer-urls http://127.0.0.1:2380 --initial-cluster default=http://127.0.0.1:2380
  [ "$NODES" = 0 ] || make_images
  start_api
  daemon manager kube-controller-manager --kubeconfig=manager.conf --leader-elect=false --secure-port=0 --use-service-account-credentials \
    --service-account-private-key-file=accounts.key --root-ca-file=ca.crt --flex-volume-plugin-dir="$CLUSTER/flex"
  if [ "$NODES" != 0 ]; then
    daemon scheduler kube-scheduler --kubeconfig=scheduler.conf --leader-elect=false --secure-port=0
    printf '.:53 {\n bind 10.77.0.1\n kubernetes cluster.local {\n  kubeconfig admin.conf test\n }\n}\n' >Corefile
    daemon dns coredns -conf Corefile
    for n in $(seq "$NODES"); do start_node "n$n"; done
    make_volumes | kubectl create -f - >/dev/null
  fi
  await 120 kubectl get serviceaccount/default configmap/kube-root-ca.crt
  for n in $(seq "$NODES"); do await 400 kubectl wait --for=condition=Ready "node/n$n" --timeout=10s; done
}

become=()
[ "$(id -u)" = 0 ] || become=(sudo -n)
case ${1:-} in
  check | run) [[ ${2:-} =~ ^[0-9]$ ]] || refuse "cluster.sh: $1 needs a number of nodes from 0 to 9" ;;&
  on | kill-node | start-node | kill-api | start-api) is_inside_cluster || refuse "cluster.sh: $1 works only inside of 'cluster.sh run'" ;;&
  check) check "$2" ;;
  run)
    [ "$(id -u)" = 0 ] || exec sudo env "PATH=$PATH" "TMPDIR=${TMPDIR:-/var/tmp}" "IMAGE_ROOT=${IMAGE_ROOT:-}" "$self" "$@"
    check "$2"
    [ "$2" = 0 ] || [ -x "${IMAGE_ROOT:-/none}/usr/bin/spilo-appliance" ] || refuse "cluster.sh: set IMAGE_ROOT to the result of build.sh --root"
    run "${@:2}"
    ;;
  _world) # process 1 of the cluster: all other processes end with it
    trap '[ -e "$CLUSTER/ready" ] || tail -n 5 "$CLUSTER"/*.log "$CLUSTER"/n?/*.log >&2' EXIT
    (start_cluster)
    touch "$CLUSTER/ready"
    "${@:2}"
    ;;
  _node)
    while read -r group; do make_cgroup "$group/$2" && echo $$ >"$group/$2/cgroup.procs"; done <"$CLUSTER/cgroups"
    exec unshare --net --mount --pid --uts --ipc --cgroup --fork --kill-child --mount-proc "$here/node.sh" "$2"
    ;;
  on) nsenter -t "$(first_process "$2")" -n -m -p -u -i -C "${@:3}" ;;
  kill-node) kill -KILL "$(first_process "$2")" ;; # like a loss of power: kubelet and all containers are gone at once
  start-node) start_node "$2" ;;
  kill-api) kill -KILL "$(<"$CLUSTER/api.pid")" ;;
  start-api) start_api ;;
  *) sed -n '2,/^set /s/^# //p' "$self"; exit 2 ;;
esac
