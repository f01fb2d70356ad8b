# Uses a Kubernetes API server with the port STORE_PORT. STORE_PORT2 and STORE_PORT3 are the ports of its etcd. The nodes are ordinary processes, and
# label Pods that exist only as objects. With USE_ENDPOINTS=1 they keep their keys in Endpoints.
store_title="Kubernetes"
store_packages=(etcd-server openssl)
kube_api_server=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../kube_api_server.sh")
# No program may find another cluster.
unset KUBERNETES_SERVICE_HOST KUBERNETES_SERVICE_PORT
export KUBECONFIG=/dev/null

store_install() {
  install_kubernetes
  kubernetes_program kube-apiserver >/dev/null || { echo "Put kube-apiserver and kubectl into the PATH, and run this again." >&2; exit 1; }
}
store_section() {
  echo "kubernetes: {kubeconfig: $WORK/kubernetes/node.conf, context: local, labels: {application: spilo}${USE_ENDPOINTS:+,
  use_endpoints: true, pod_ip: 10.78.0.${#NODES[@]}, ports: [{name: postgresql, port: 5432\}]}}"
}
store_run() {
  mkdir -p "$WORK/kubernetes"
  exec "$kube_api_server" "$WORK/kubernetes" "$STORE_PORT" "$STORE_PORT2" "$STORE_PORT3" "${NODES[@]}"
}
store_ready() {
  export KUBECONFIG=$WORK/kubernetes/admin.conf
  [ -e "$WORK/kubernetes/ready" ] && rm "$WORK/kubernetes/ready"
}
