#!/usr/bin/env bash
# kube_api_server.sh DIRECTORY PORT ETCD_PORT ETCD_PEER_PORT [POD…]
#
# Becomes a Kubernetes API server on 127.0.0.1, with an etcd that ends with it. There are no nodes, so the Pods are only objects. When the server is
# ready, DIRECTORY has the file `ready` and two kubeconfigs: admin.conf, and node.conf with the fewest rights that a node needs.
set -euo pipefail
cd "$1"
port=$2 etcd=http://127.0.0.1:$3 peer=http://127.0.0.1:$4
shift 4
PATH=$PATH:/var/cache/spilo/kubernetes/bin
rm -f ready

if [ ! -e tokens.csv ]; then
  new_key=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30)
  "${new_key[@]}" -subj /CN=ca -keyout ca.key -out ca.crt
  "${new_key[@]}" -subj /CN=api -keyout api.key -out api.crt -CA ca.crt -CAkey ca.key \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE
  for user in admin:system:masters node:nodes guest:guests; do
    name=${user%%:*}
    openssl rand -hex 16 >"$name.token"
    echo "$(<"$name.token"),$name,$name,${user#*:}" >>tokens.csv
    cat >"$name.conf" <<YAML
{apiVersion: v1, kind: Config, current-context: local, contexts: [{name: local, context: {cluster: local, user: $name}}],
 clusters: [{name: local, cluster: {server: "https://127.0.0.1:$port", certificate-authority: "$PWD/ca.crt"}}],
 users: [{name: $name, user: {token: "$(<"$name.token")"}}]}
YAML
  done
fi

objects() {
  local pod
  cat <<YAML
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: node}
rules:
- {apiGroups: [""], resources: [configmaps, endpoints], verbs: [get, list, watch, create, patch]}
- {apiGroups: [""], resources: [pods], verbs: [list, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: node}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: node}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: Group, name: nodes}]
YAML
  for pod in "$@"; do
    cat <<YAML
---
apiVersion: v1
kind: Pod
metadata: {name: $pod, namespace: default, labels: {application: spilo, cluster-name: ${SCOPE:-demo}}}
spec: {containers: [{name: postgres, image: localhost/none}]}
YAML
  done
}
(
  kubectl=(kubectl --cache-dir cache --request-timeout 20s)
  until "${kubectl[@]}" --kubeconfig admin.conf get --raw /readyz &&
    { [ -e created ] || objects "$@" | "${kubectl[@]}" --kubeconfig admin.conf apply --server-side --validate=false -f -; } &&
    "${kubectl[@]}" --kubeconfig node.conf get --raw /api/v1/namespaces/default/pods >/dev/null; do
    kill -0 $$ || exit
    sleep 1
  done
  touch created ready
) &

setpriv --pdeathsig KILL etcd --data-dir etcd --listen-client-urls "$etcd" --advertise-client-urls "$etcd" --listen-peer-urls "$peer" \
  --initial-advertise-peer-urls "$peer" --initial-cluster "default=$peer" &
# Without the controllers there are no service accounts, which the admission of a Pod would require.
exec kube-apiserver --etcd-servers="$etcd" --bind-address=127.0.0.1 --secure-port="$port" --advertise-address=127.0.0.1 \
  --endpoint-reconciler-type=none --service-cluster-ip-range=10.79.0.0/24 --tls-cert-file=api.crt --tls-private-key-file=api.key \
  --client-ca-file=ca.crt --token-auth-file=tokens.csv --authorization-mode=RBAC --disable-admission-plugins=ServiceAccount \
  --service-account-issuer=https://127.0.0.1 --service-account-signing-key-file=api.key --service-account-key-file=api.crt
