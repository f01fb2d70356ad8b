#!/usr/bin/env bash
# files_test.sh BIN: the programs open the directories, bundles, installed machines and router files
# of each release. record_files.sh has made the archives.
set -Eeuo pipefail
here=$(cd "$(dirname "$0")" && pwd)
PATH=$(realpath "$1"):$PATH
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'echo "FAILED in line $LINENO: $BASH_COMMAND" >&2' ERR
node=etc/spilo/n1.yml

for archive in "$here"/*/setup.tar.gz; do
  echo "== $archive"
  cd "$(mktemp -d -p "$work")"
  tar -x --no-same-owner -f "$archive"
  cp -a demo released
  # In the releases, a missing key meant that the pooled ports are open.
  pooling=$(grep -o 'pooling: false' root/$node || echo 'pooling: true')
  mkdir -p root/var/lib/postgresql/demo empty
  touch root/var/lib/postgresql/demo/PG_VERSION

  echo "a released bundle installs, on its machine and on an empty one"
  spilo-setup install released/bundles/n1 --root root
  spilo-setup install released/bundles/n2 --root empty
  cmp {empty,released/bundles/n2}/etc/spilo/node.pem
  grep -F "$pooling" root/$node

  echo "an update keeps the secrets, the machines and the user's settings"
  spilo-setup update demo | grep -F host=10.0.0.1,10.0.0.2,10.0.0.5
  for file in ca.key ca.crt certificates/n1.pem settings.yml; do cmp {released,demo}/$file; done
  if grep -vxFf demo/passwords.yml released/passwords.yml; then false; fi
  spilo-setup install demo/bundles/n1 --root root
  grep -F 'work_mem: 7MB' root/$node
  grep -F /mnt/backups root/$node
  grep -F "$pooling" root/$node
  cat demo/bundles/app_router/etc/spilo/*.yml | grep -Ff <(grep -A 2 ' proxy:' root/$node) |
    grep -c password

  echo "the released CA signs new certificates"
  spilo-setup renew demo
  spilo-setup add demo n4=10.0.0.4
  spilo-setup install demo/bundles/n1 --root root
  for pem in root/etc/spilo/node.pem demo/bundles/n4/etc/spilo/node.pem; do
    openssl verify -CAfile released/client/ca.crt -verify_hostname db.example.org $pem
  done

  echo "the directory can be rebuilt from a released machine"
  mkdir again
  tar -x --no-same-owner -f "$archive" -C again root
  spilo-setup rebuild rebuilt n3=10.0.0.5 --root again/root
  spilo-setup install rebuilt/bundles/n1 --root again/root
  grep -F 'work_mem: 7MB' rebuilt/bundles/n2/etc/spilo/n2.yml
  cmp {again/root,released/bundles/n1}/etc/spilo/node.pem

  echo "the router accepts the released node's file"
  sed "s|/etc/spilo/|$PWD/released/bundles/n1&|" released/bundles/n1/$node >n1.yml
  spilo-router --validate-config n1.yml
done

for file in "$here"/*/router.yml; do
  echo "== $file"
  sed "s|/etc/spilo/|$PWD/released/bundles/n1&|" "$file" >router.yml
  spilo-router --validate-config router.yml
done
