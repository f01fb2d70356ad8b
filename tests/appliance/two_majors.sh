#!/usr/bin/env bash
# two_majors.sh PACKAGE TARGET: makes the files of an image with this machine's PostgreSQL and the version before it, which conda-forge provides.
# This needs root. Without arguments, it only installs the older version. Ends with status 77 if that version can't be had.
set -euo pipefail
top=$(dirname "$0")/../..
# shellcheck source=../support/install.sh
source "$top/tests/support/install.sh"
new=$(compgen -G '/usr/lib/postgresql/*/bin/postgres' | cut -d / -f 5 | sort -n | tail -1)
old=$((new - 1))
install_postgres_major "$old" || missing_postgres "$old"
[ $# -gt 0 ] || exit 0
[ "${SPILO_OWN_MOUNTS:-}" = yes ] || exec env SPILO_OWN_MOUNTS=yes unshare --mount "$0" "$@"

# In these mounts the older version stands where Debian's package would put it.
parts=$2.parts
mkdir -p "$parts"
mount -t tmpfs tmpfs "$parts"
for part in lib share; do
  mkdir -p "$parts/$part/"{"$old","$new"}
  mount --bind "/usr/$part/postgresql/$new" "$parts/$part/$new"
  mount --rbind "$parts/$part" "/usr/$part/postgresql"
done
for part in lib share; do
  mkdir "/usr/lib/postgresql/$old/$part"
  mount --bind -o ro "$majors_root/$old/$part" "/usr/lib/postgresql/$old/$part"
done
mkdir "/usr/lib/postgresql/$old/bin"
cp "$majors_root/$old/bin/"{initdb,pg_*,postgres,psql,vacuumdb} "/usr/lib/postgresql/$old/bin"
cp "$majors_root/$old/share/postgresql.conf.sample" "/usr/share/postgresql/$old" # image_root.sh edits it

dpkg-deb -x "$1" "$parts/package"
PROGRAMS="$parts/package" "$top/examples/appliance/image_root.sh" "$2" "$old" "$new"
# conda-forge's programs look for their time zones at the place of their installation.
mkdir -p "$2$majors_root"
ln -s "/usr/lib/postgresql/$old" "$2$majors_root/$old"
