# Sourced by story.sh: what the steps do with machines, bundles and clients.
declare -a name_of # the name in the cluster for each running machine
writer="" nodes=3 other_etcd=""

# new_machine N NAME: boots an empty machine that has the files of the package.
new_machine() {
  make_machine "$1"
  add_package "$1"
  power_on "$1"
  name_of[$1]=$2
}
add_package() {
  local unit
  cp "$bin"/{spilod,spiloctl,spilo-{guard,backup,router,setup}} ${other_etcd:+"$other_etcd"} "machine$1/usr/bin"
  find "$bin" -name 'spilo-module-*.so' -exec cp -t "machine$1/usr/bin" {} + # 05f38def has none
  for unit in "$top"/examples/*/*@.service; do
    sed 's|@bindir@|/usr/bin|' "$unit" >"machine$1/usr/lib/systemd/system/${unit##*/}"
  done
}
lose_machine() {
  power_off "$1"
  unset "name_of[$1]"
}

# new_application: boots an application's machine, which has neither PostgreSQL's user nor
# PgBouncer, and installs its bundle. Sets `local_connection` for commands of `at_application`.
application=9
new_application() {
  make_machine $application
  add_package $application
  sed -i /^postgres:/d "machine$application"/etc/{passwd,group}
  rm -f "machine$application/usr/sbin/pgbouncer"
  power_on $application
  soon has_booted $application
  install_application
  local_connection="$(printed libpq) passfile=$work/demo/client/pgpass"
}
install_application() {
  copy_bundle $application app_router
  on $application spilo-setup install app_router --wait 240 | tee -a all.out
}
printed() { sed -n "s/^  $1  *//p" setup.out; } # printed libpq|URL|JDBC: by the last `setup`
# at_application COMMAND…: with the files of this script, and the network of that machine.
at_application() { nsenter --net="/run/netns/machine$application" "$@"; }

setup() { # setup ARGUMENT…: on the operator's machine
  spilo-setup "$@" | tee setup.out
  cat setup.out >>all.out
  connection=$(sed -n "s/^  psql '\(.*\)'$/\1/p" setup.out)
}
install_on() { # install_on N OPTION…
  soon has_booted "$1"
  copy_bundle "$1" "${name_of[$1]}"
  on "$1" spilo-setup install "${name_of[$1]}" --wait "${patience:-240}" --allow-old-etcd "${@:2}" | tee -a all.out
}
install_all() { for n in "${!name_of[@]}"; do install_on "$n"; done; }
# A running node changes its own files at any time.
state_of() { find "machine$1"/{etc,var/lib} -maxdepth 3 -not -path '*/systemd/[!s]*' -not -path '*/etcd*' -not -path '*/postgresql/*' | sort; }
# refused N TEXT: the bundle is refused with this text, and the machine stays as it is.
refused() {
  local before
  soon has_booted "$1"
  before=$(state_of "$1")
  ! install_on "$1" 2>refusal || die "the bundle is installed, despite '$2'"
  grep -F -- "$2" refusal || die "'$2' is not the reason: $(<refusal)"
  [ "$(state_of "$1")" = "$before" ] || die "a refused installation has changed the machine"
}

as_postgres() { on "$1" setpriv --reuid=postgres --regid=postgres --init-groups env -C / "${@:2}"; }
a_node() { for n in "${!name_of[@]}"; do [ ! -e "machine$n/etc/spilo/${name_of[n]}.yml" ] || { echo "$n" && break; }; done; }
ctl() { local n && n=$(a_node) && as_postgres "$n" spiloctl -c "/etc/spilo/${name_of[n]}.yml" "$@"; }
leader() { ctl list -f tsv | awk -F '\t' '$4 == "Leader" { sub(/.*\./, "", $3); print $3 }'; }
lists() { [ "$(ctl list | tee /dev/stderr | grep -cE 'Leader +\| running|Quorum Standby +\| streaming')" = "$1" ]; }
healthy() { soon lists "$nodes"; }
has_backup() { as_postgres "$1" spilo-backup -c "/etc/spilo/${name_of[$1]}.yml" list | grep ' full '; }

etcd_members() { on "$1" sh -c 'env $(cat /etc/spilo-etcd/etcdctl.env) etcdctl member list' | awk -F ', ' '{ print $3 "=" $5 }' | sort | xargs; }
etcd_is() { # etcd_is N…: these machines are the members, and each has started
  local wanted
  wanted=$(for n in "$@"; do echo "${name_of[n]}=https://10.0.0.$n:2379"; done | sort | xargs)
  [ "$(etcd_members "$1" | tee /dev/stderr)" = "$wanted" ]
}

app() { psql -XAtq -v ON_ERROR_STOP=1 "$connection" -c "$1"; }
start_writer() {
  touch acks
  spilo-writer run --node "$connection" --file acks --pause-us 50000 --timeout-ms 20000 >>writer.log 2>&1 &
  writer=$! since=$(spilo-writer now)
}
has_more_acks() { [ "$(wc -l <acks)" -gt $(($1 + 10)) ]; }
no_row_is_lost() {
  soon has_more_acks "$(wc -l <acks)"
  cp acks acks.so-far
  spilo-writer report --file acks.so-far --node "$connection" >lost || die "$(<lost)"
  spilo-writer report --file acks.so-far --since "$since" | sed -n 1p
  since=$(spilo-writer now)
}

# without_errors N COMMAND…: a client of machine N's router, which never reconnects, sees no error while the command runs.
without_errors() {
  local client
  app 'DROP TABLE IF EXISTS beats; CREATE TABLE beats ()' 2>/dev/null
  printf '%s\n' 'INSERT INTO beats DEFAULT VALUES;' '\sleep 100 ms' >beat.sql
  "$(postgres_programs)/pgbench" -n -T 3600 -f beat.sql "$connection host=10.0.0.$1" >pgbench.log 2>&1 &
  client=$!
  soon app 'SELECT 1 / count(*) FROM beats'
  "${@:2}"
  soon app "SELECT 1 / (count(*) - $(app 'SELECT count(*) FROM beats')) FROM beats"
  kill -ALRM $client
  wait $client || die "a client has seen an error: $(<pgbench.log)"
}
