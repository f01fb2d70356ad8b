#!/usr/bin/env bash
# record_files.sh SOURCE BUILD FOLDER: the part of record.sh that needs no server. It records a
# directory of spilo-setup, and the files of an installed machine.
# The keys and passwords in the archive protect nothing.
set -euo pipefail
out=$(realpath "$3")
PATH=$(realpath "$2/bin"):$PATH

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
echo 'postgresql: {parameters: {work_mem: 7MB}}' >own.yml
spilo-setup create demo n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --repository /mnt/backups \
  --names db.example.org --settings own.yml --days 3650
spilo-setup replace demo n3=10.0.0.5 --days 3650
mkdir root
spilo-setup install demo/bundles/n1 --root root
tar -c --owner=0 --group=0 --numeric-owner demo root | gzip -9n >"$out/setup.tar.gz"
