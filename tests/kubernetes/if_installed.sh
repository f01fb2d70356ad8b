#!/usr/bin/env bash
# if_installed.sh COMMAND…: runs the command with Kubernetes' programs in its PATH. Without them it ends with status 77, which ctest shows as skipped.
set -euo pipefail
source "$(dirname "$0")/../support/install.sh"
export PATH=$PATH:$kubernetes_root/bin
command -v etcd >/dev/null || skip "etcd is not installed"
for program in kube-apiserver kubectl; do
  command -v "$program" >/dev/null || missing_from_conda "$program"
done
# No default may lead a test to another cluster.
unset KUBERNETES_SERVICE_HOST KUBERNETES_SERVICE_PORT
KUBECONFIG=/dev/null exec "$@"
