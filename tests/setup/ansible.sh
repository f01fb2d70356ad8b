# Sourced by story.sh: the role of examples/ansible installs, grows and patches a cluster.

# In place of ssh: its last arguments are the address and the command.
write_transport() {
  echo '#!/bin/bash' >transport
  cat >>transport <<'END'
address=${*: -2:1}
systemd=$(pgrep -x systemd -P "$(pgrep -P "$(<"${0%/*}/supervisor${address##*.}")")") || exit 255
exec nsenter --target "$systemd" --all env -i -C /root PATH=/usr/sbin:/usr/bin sh -c "${*: -1}"
END
  chmod +x transport
}

make_package() { # make_package DIRECTORY NAME VERSION
  mkdir -p "$1/DEBIAN"
  printf '%s\n' "Package: $2" "Version: $3" 'Architecture: all' 'Maintainer: test' \
    'Description: test' >"$1/DEBIAN/control"
  dpkg-deb --build -Znone "$1" "$2.deb" >/dev/null
}
# The machines' only source of packages is a directory that they share.
publish_update() { # publish_update VERSION
  mkdir -p backups/packages
  make_package "update$1" site-tools "$1"
  mv site-tools.deb backups/packages
  (cd backups/packages && dpkg-scanpackages . >Packages 2>/dev/null)
}

# bare_machine N NAME GROUP: boots a machine without libspilo, and puts it into the inventory.
bare_machine() {
  local root=machine$1
  make_machine "$1"
  mkdir -p "$root"/{etc/apt/{apt.conf,preferences}.d,var/{lib/apt/lists,cache/apt/archives}/partial}
  mkdir -p "$root/var/log/apt"
  echo 'deb [trusted=yes] file:/mnt/backups/packages ./' >"$root/etc/apt/sources.list"
  power_on "$1"
  echo "${supervisor[$1]}" >"supervisor$1"
  [ "$3" != spilo_nodes ] || name_of[$1]=$2
  printf '[%s]\n%s\n' "$3" "$2 ansible_host=10.0.0.$1 spilo_address=10.0.0.$1" >>hosts
  soon has_booted "$1"
}

playbook() {
  ANSIBLE_SSH_EXECUTABLE=$work/transport ANSIBLE_SSH_ARGS='' ANSIBLE_SSH_TRANSFER_METHOD=piped \
    ANSIBLE_PIPELINING=1 ANSIBLE_HOME=$work/ansible LC_ALL=C.UTF-8 PYTHONDONTWRITEBYTECODE=1 \
    ansible-playbook -i hosts -e @variables.yml "$top/examples/ansible/$1" 2>&1 | tee playbook.out
}
changes_nothing() {
  playbook "$1"
  ! grep -E 'changed=[1-9]' playbook.out || die "a second run of $1 has changed something"
}

step_ansible() {
  local n
  command -v ansible-playbook >/dev/null || skip "ansible-core is not installed"
  [ "$(find "$top/examples/ansible/roles" -type f -exec cat {} + | wc -l)" -le 200 ] ||
    die "the role has more than 200 lines"
  ! grep -rE 'std(out|err)' "$top/examples/ansible" | grep -v from_json || die "it reads a message"

  write_transport
  mkdir -p machine0/usr/{bin,lib/systemd/system}
  add_package 0
  make_package machine0 spilo 1
  publish_update 1
  printf '%s\n' "spilo_deb: $work/spilo.deb" 'spilo_install_options: [--allow-old-etcd]' \
    'spilo_packages: [site-tools, etcd-server, etcd-client]' 'ansible_user: root' \
    'ansible_python_interpreter: /usr/bin/python3' >variables.yml
  for n in 1 2 3; do bare_machine $n "n$n" spilo_nodes; done
  bare_machine "$application" app spilo_applications

  playbook install.yml
  ! grep -F "$(password replication)" playbook.out || die "the output has a secret"
  lists 3
  changes_nothing install.yml

  connection="host=10.0.0.1,10.0.0.2,10.0.0.3 port=6434 user=app dbname=app connect_timeout=3"
  connection+=" sslmode=verify-full sslrootcert=demo/client/ca.crt passfile=demo/client/pgpass"
  local_connection="host=127.0.0.1 port=6434 user=app dbname=app sslmode=disable"
  local_connection+=" passfile=$work/demo/client/pgpass"
  echo '  URL  postgresql://app@127.0.0.1:6434/app?sslmode=disable' >setup.out # for pgbench
  start_writer
}

step_ansible_growth() {
  start_clients psql pgbench reader
  bare_machine 4 n4 spilo_nodes
  nodes=4
  unnoticed playbook install.yml
  changes_nothing install.yml
  stop_clients
}

step_ansible_patching() {
  local -a before
  local n changes
  start_clients psql pgbench reader
  for n in "${!name_of[@]}"; do before[n]=$(systemd_of "$n"); done
  changes=$(ctl history -f tsv | wc -l)
  publish_update 2
  unnoticed playbook patch.yml
  for n in "${!name_of[@]}"; do
    has_rebooted "$n" || die "machine $n has not rebooted"
    [ "$(on "$n" dpkg-query -Wf '${Version}' site-tools)" = 2 ] || die "machine $n is not patched"
  done
  [ "$(ctl history -f tsv | wc -l)" = $((changes + 1)) ] || die "not exactly one switchover"
  changes_nothing patch.yml
  stop_clients
}
