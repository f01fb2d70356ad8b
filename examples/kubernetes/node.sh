#!/usr/bin/env bash
# Process 1 of a node of cluster.sh, which starts it in new namespaces. It runs containerd, kubelet and kube-proxy.
set -euo pipefail
[ $$ = 1 ] || { echo "node.sh: only cluster.sh may start this script, because it changes mounts and the network" >&2; exit 2; }
# shellcheck source=daemons.sh
source "$(dirname "$0")/daemons.sh"
name=$1 number=${1#n}
cd "$CLUSTER/$name"
hostname "$name"
mount -t tmpfs tmpfs /run
mount --bind lib /var/lib
mount --bind log /var/log
await 30 ip link show eth0
mount -t sysfs -o ro sysfs /sys
mount -t tmpfs tmpfs /sys/fs/cgroup
for controller in "${controllers[@]}"; do # in the cgroup namespace, each root is this node's own cgroup
  mkdir "/sys/fs/cgroup/$controller"
  options=$(sed -nE "s/^[0-9]+:((name=|[a-z_]+,)?$controller(,[a-z_]+)?):.*/\1/p" /proc/self/cgroup)
  mount -t cgroup -o "${options/name=/none,name=}" cgroup "/sys/fs/cgroup/$controller"
done
# kubelet sets these values for the whole machine, unless they are set already. It gets private files, so that the machine's values stay.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 kernel/keys/root_maxkeys=1000000 \
  kernel/keys/root_maxbytes=25000000; do
  file=$(mktemp -p /run)
  echo "${setting#*=}" >"$file"
  mount --bind "$file" "/proc/sys/${setting%=*}"
done
mount --make-rshared / # only among this node and its containers: unshare has made all mounts private before

ip link set lo up
ip address add "10.77.0.1$number/24" dev eth0
ip link set eth0 up
ip route add 10.79.0.0/24 dev eth0
for other in $(seq "$NODES"); do [ "$other" = "$number" ] || ip route add "10.78.$other.0/24" via "10.77.0.1$other"; done
sysctl -qw net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1 net.ipv4.conf.{all,eth0}.send_redirects=0

cat >cni/10-pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "isDefaultGateway": true, "hairpinMode": true,
 "ipam": {"type": "host-local", "subnet": "10.78.$number.0/24"}}]}
END
cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.btrfs",
  "io.containerd.snapshotter.v1.zfs"]
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "pause:1"
  restrict_oom_score_adj = true # a lower score than the caller's needs CAP_SYS_RESOURCE
  cni = { bin_dir = "/usr/lib/cni", conf_dir = "$PWD/cni" }
END
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {x509: {clientCAFile: $CLUSTER/ca.crt}}
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: cgroupfs
oomScoreAdj: $(</proc/self/oom_score_adj)
maxOpenFiles: $(ulimit -Hn)
failSwapOn: false
resolvConf: ""
clusterDNS: [10.77.0.1]
clusterDomain: cluster.local
volumePluginDir: /var/lib/kubelet/volume-plugins
evictionHard: {memory.available: 100Mi} # no eviction for a full disk
imageGCHighThresholdPercent: 100 # images can't be pulled again
END
cat >proxy.yaml <<END
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
clientConnection: {kubeconfig: $CLUSTER/proxy.conf}
mode: iptables
clusterCIDR: 10.78.0.0/16
oomScoreAdj: $(</proc/self/oom_score_adj)
conntrack: {maxPerCore: 0} # the size of the table belongs to the whole machine
END

daemon containerd containerd --config containerd.toml
await 60 test -S /run/containerd/containerd.sock
[ -e kubelet.pid ] || for archive in "$CLUSTER"/images/*.tar; do ctr -n k8s.io images import "$archive"; done
daemon kubelet kubelet --config=kubelet.yaml --kubeconfig="$CLUSTER/$name.conf" --node-ip="10.77.0.1$number" \
  --node-labels="topology.kubernetes.io/zone=z$number"
daemon proxy kube-proxy --config=proxy.yaml
wait
