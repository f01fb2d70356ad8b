# Sourced by story.sh: machines with the layout of RPMs, and an update of the Debian package.

# Gives a machine the paths of the PostgreSQL project's RPMs, and an etcd without its user.
# PostgreSQL finds its files relative to its binaries, so Debian's tree moves as a whole.
lay_out_as_rpm() {
  local root=machine$1 major
  major=$(postgres_programs | cut -d / -f 5)
  mkdir -p "$root"/usr/pgsql/{lib,share}
  cp -a /usr/lib/postgresql "$root/usr/pgsql/lib"
  cp -a /usr/share/postgresql "$root/usr/pgsql/share"
  rm -rf "$root"/usr/{lib,share}/postgresql "$root"/usr/bin/pg_ctlcluster "$root/etc/os-release"
  ln -s "pgsql/lib/postgresql/$major" "$root/usr/pgsql-$major"
  ln -sf "../pgsql-$major/bin/psql" "$root/usr/bin/psql"
  mv "$root"/var/lib/{postgresql,pgsql}
  sed -i '/^etcd:/d; s,/var/lib/postgresql,/var/lib/pgsql,' "$root"/etc/{passwd,group}
  printf '%s\n' 'ID="rocky"' 'ID_LIKE="rhel centos fedora"' >"$root/etc/os-release"
}

step_rpm_layout() {
  local n major
  major=$(postgres_programs | cut -d / -f 5)
  for n in 1 2 3; do new_machine $n "n$n"; done
  for n in 1 2 3; do soon has_booted $n; lay_out_as_rpm $n; done
  setup create demo n{1=10.0.0.1,2=10.0.0.2,3=10.0.0.3} --repository /mnt/backups

  mv machine1/usr/{pgsql-"$major",away}
  mv machine1/usr/bin/etcdctl{,.away}
  refused 1 'dnf install etcd postgresql17-server'
  mv machine1/usr/{away,pgsql-"$major"}
  mv machine1/usr/bin/etcdctl{.away,}

  printf '[Service]\nType=notify\nExecStart=%s\n' \
    'etcd --data-dir /var/tmp/other --listen-peer-urls=http://127.0.0.1:5432' \
    >"machine1/usr/lib/systemd/system/postgresql-$major.service"
  on 1 systemctl start "postgresql-$major"
  refused 1 "systemctl disable --now postgresql-$major"
  on 1 systemctl stop "postgresql-$major"

  printf '#!/bin/sh\necho etcd Version: 3.3.25\n' |
    install -D /dev/stdin machine1/usr/local/bin/etcd
  refused 1 'is etcd 3.3.25, which lacks'
  rm machine1/usr/local/bin/etcd

  on 1 systemd-run -q -u firewalld tail -f /dev/null
  install_on 1 2>warnings
  grep 'firewall-cmd --permanent --add-port=2379/tcp .*--add-port=6434/tcp' warnings
  install_all
  healthy
  soon has_backup 1
  ctl switchover --force
  healthy
  for n in 1 2 3; do
    grep -x "  bin_dir: /usr/pgsql-$major/bin" "machine$n/etc/spilo/n$n.yml"
    [[ -e machine$n/var/lib/pgsql/demo/PG_VERSION && ! -e machine$n/var/lib/postgresql ]]
  done
  install_on 1 | grep -x 'Nothing to change.' || die "a repetition changes something"
}

# package_of_release COMMIT PROGRAMS: makes old.deb by the rules of that release, from its programs.
# Those that no machine runs are copies of another one.
package_of_release() {
  local name
  mkdir -p old/build/bin
  git -c "safe.directory=$top" -C "$top" archive "$1" | tar -x -C old ||
    machine_lacks "the git history with the release $1; use a full clone"
  cmake -S old -B old/build -G Ninja -DSPILO_BUILD_TESTS=OFF -DCMAKE_SKIP_RPATH=ON >/dev/null
  cp "$2"/{spilod,spiloctl,spilo-{guard,backup,router,setup}} old/build/bin
  for name in bin/spilo-{appliance,rollout,any-user.so}; do cp "$2/spilod" "old/build/$name"; done
  (cd old/build && cpack -G DEB -D CPACK_COMPONENTS_ALL=programs >/dev/null)
  mv old/build/packages/spilo_*.deb old.deb
}

install_package() { # install_package N FILE
  cp "$2" "machine$1/root"
  on "$1" dpkg --install "$2" >dpkg.log 2>&1 || die "dpkg: $(<dpkg.log)"
}
files_and_processes() {
  on "$1" sh -c 'sha256sum /etc/spilo*/*; pgrep -x spilod; head -n 1 /var/lib/*/demo/postmaster.pid'
}

# step_released_package COMMIT: dpkg replaces the package of that release under a running cluster.
step_released_package() {
  local old n before
  old=$("$top/tests/upgrade/released_programs.sh" "$bin/../tests/upgrade" "$1") || exit
  package_of_release "$1" "$old"
  (cd "$bin/.." && cpack -G DEB -D CPACK_COMPONENTS_ALL=programs -B "$work/new" >/dev/null)
  mv new/spilo_*.deb new.deb

  for n in 1 2 3; do make_machine $n && power_on $n && name_of[n]=n$n; done
  PATH=$old:$PATH setup create demo n{1=10.0.0.1,2=10.0.0.2,3=10.0.0.3} --repository /mnt/backups
  for n in 1 2 3; do
    soon has_booted $n
    install_package $n old.deb
    copy_bundle $n "n$n"
    on $n spilo-setup install "n$n" --wait 240 --allow-old-etcd
  done
  healthy
  start_writer

  ctl pause --wait
  for n in 3 2 1; do # the writer's router goes last, as in step_released
    before=$(files_and_processes $n)
    install_package $n new.deb
    [ "$(files_and_processes $n)" = "$before" ] || die "dpkg has changed a file or a process"
    [ "$(on $n systemctl show --value -p NeedDaemonReload spilod@n$n)" = no ] ||
      die "no daemon-reload"
    on $n systemctl restart spilod@n$n spilo-backup@n$n
    copy_bundle $n "n$n"
    on $n spilo-setup install "n$n" --wait 0 --allow-old-etcd # writes `pooling: true`
    on $n systemctl restart spilo-router@n$n
  done
  ctl resume --wait
  healthy
  ctl switchover --force
  healthy
  soon has_backup 1
}
