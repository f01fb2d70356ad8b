# Sourced by other scripts: installs what a fresh Debian 12, Debian 13 or Ubuntu 24.04 lacks, as root or with sudo. `boost`, `server`
# (PostgreSQL), `headers` (of the installed servers) and `wal2json` are not names of packages: what they stand for depends on the release.
source "$(dirname "${BASH_SOURCE[0]}")/../../examples/postgres_programs.sh"
source "$(dirname "${BASH_SOURCE[0]}")/progress.sh"
source "$(dirname "${BASH_SOURCE[0]}")/skip.sh"
# GCC 16 and CMake 4.4 must come first in the PATH if Debian's are older. Debian's g++ builds the earlier releases for the tests.
build_packages=(cmake make ninja-build g++ pkg-config boost libpq-dev
  libfmt-dev libcli11-dev libssl-dev libyaml-cpp-dev libsqlite3-dev libzookeeper-st-dev doctest-dev server headers util-linux procps file dpkg-dev)
# What examples/kubernetes/cluster.sh needs beside the programs of Kubernetes.
pod_packages=(containerd runc containernetworking-plugins busybox-static iptables conntrack iproute2 jq openssl curl etcd-server)
wheel_packages=(python3-build python3-setuptools python3-wheel) # for libspilo/python/build_wheel.sh
basic_packages=(lld openssl curl python3 etcd-server libzookeeper-java default-jre-headless pgbouncer) # for tests/run.sh without an option
# What tests/run.sh --full adds. The package `patroni` needs the client library of any one store. If another library is already installed, apt leaves
# out the one for etcd. So python3-etcd is in this list.
full_packages=(clang-22 libclang-rt-22-dev clang-tidy-22 clang-format-22 shellcheck mypy iproute2 iptables e2fsprogs mount haproxy locales pgbackrest
  patroni python3-etcd python3-consul python3-kazoo python3-psycopg2 patchelf git lintian doxygen podman runc netavark aardvark-dns docker-compose
  php-cli php-pgsql black flake8 eslint python3-pip wal2json golang-go "${wheel_packages[@]}"
  mmdebstrap less nano systemd-container etcd-client "${pod_packages[@]}")
# Only for tests with the label `long`.
long_packages=(spin python3-yaml default-jdk-headless libpostgresql-jdbc-java libhikaricp-java python3-psycopg nodejs keepalived
  golang-github-lib-pq-dev python3-asyncpg python3-django python3-sqlalchemy rpm rpmlint valgrind
  slapd ansible-core python3-apt)

is_installed() {
  case "$1" in
    boost) compgen -G '/usr/lib/*/cmake/boost_url-*' >/dev/null && compgen -G '/usr/lib/*/cmake/boost_json-*' >/dev/null ;;
    wal2json) compgen -G '/usr/lib/postgresql/*/lib/wal2json.so' >/dev/null ;;
    server) postgres_programs >/dev/null ;;
    *) dpkg-query -W -f '${Status}' "$1" 2>/dev/null | grep >/dev/null 'ok installed' ;;
  esac
}

# Boost has the library URL since version 1.81. In Debian 12 the default version of Boost is older, so the names of the packages contain the version
# 1.81 there. In later releases the default is new enough.
boost_packages() {
  if apt-cache show libboost-url-dev >/dev/null 2>&1; then echo libboost-dev libboost-json-dev libboost-url-dev
  else echo libboost1.81-dev libboost-json1.81-dev libboost-url1.81-dev; fi
}

major_of_release() { apt-cache depends postgresql | grep -oP 'postgresql-\K[0-9]+' | sed -n 1p; }

install_packages() {
  local package others=()
  for package in "$@"; do [ "$package" = headers ] || others+=("$package"); done
  install_with_apt "${others[@]}" || return 1
  [ ${#others[@]} = $# ] || install_headers_of_servers
}
install_with_apt() {
  local missing=() names=() boost=() package
  for package in "$@"; do
    is_installed "$package" || missing+=("$package")
  done
  [ ${#missing[@]} -gt 0 ] || return 0
  local become=()
  if [ "$(id -u)" != 0 ]; then
    command -v sudo >/dev/null || {
      echo "missing packages: ${missing[*]}; install them as root, or install sudo and run this again" >&2
      return 1
    }
    become=(sudo)
  fi
  # Keep Debian's package from creating a PostgreSQL cluster of its own on port 5432.
  "${become[@]}" mkdir -p /etc/postgresql-common
  [ -e /etc/postgresql-common/createcluster.conf ] ||
    echo 'create_main_cluster = false' | "${become[@]}" tee /etc/postgresql-common/createcluster.conf >/dev/null
  with_progress "${become[@]}" apt-get update -qq || return 1
  for package in "${missing[@]}"; do
    case "$package" in
      boost) read -ra boost < <(boost_packages) && names+=("${boost[@]}") ;;
      server) names+=(postgresql) ;;
      wal2json) names+=("postgresql-$(major_of_release)-wal2json") ;;
      *) names+=("$package") ;;
    esac
  done
  echo "installing: ${names[*]}"
  with_progress "${become[@]}" env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install -y -qq --no-install-recommends "${names[@]}"
}

# Consul for the tests. Current releases have no package of Consul, but the program of an older release works. It comes from the mirror that
# apt uses anyway. For this download apt uses temporary directories, so that it never takes another package from the older release. The
# program is put into a directory that every user can read, and is fetched only once. If there is a consul in the PATH, the tests use that
# one.
consul_cache=/var/cache/spilo
consul_program() { # prints its path; false when there is none
  command -v consul || { [ -x "$consul_cache/consul" ] && echo "$consul_cache/consul"; }
}

# other_sources SUITE DIRECTORY: makes SUITE available to apt. Finds the source from which apt gets the packages of this release, and writes
# a copy of it for SUITE to DIRECTORY, with the same mirror, options and keyring. Reads one-line sources and deb822 stanzas.
other_sources() {
  local suite=$1 into=$2 file codename component=main
  ! grep -q '^ID=ubuntu' /etc/os-release || component=universe
  codename=$(. /etc/os-release && echo "$VERSION_CODENAME")
  for file in /etc/apt/sources.list.d/*.sources; do
    [ -r "$file" ] || continue
    # Find the first paragraph that has the suite of this release and the component `main`. A field can continue on lines that begin with a space, for
    # example a key that is written out in Signed-By.
    awk -v codename="$codename" -v suite="$suite" -v component="$component" '
      function flush() { if (stanza != "" && types && suites && main && !disabled) { printf "Types: deb\nSuites: %s\nComponents: %s\n%s", suite, component, stanza; exit }
                         stanza = field = ""; types = suites = main = disabled = 0 }
      function has(word) { return (" " $0 " ") ~ ("[ :\t]" word "[ \t]") }
      /^[ \t]*$/ { flush(); next }
      /^#/ { next }
      /^[^ \t]/ { field = tolower(substr($0, 1, index($0, ":") - 1)) }
      { if (field == "types") { if (has("deb")) types = 1 }
        else if (field == "suites") { if (has(codename)) suites = 1 }
        else if (field == "components") { if (has("main")) main = 1 }
        else if (field == "enabled") { if (has("no")) disabled = 1 }
        else stanza = stanza $0 "\n" }
      END { flush() }' "$file" >"$into/$suite.sources"
    [ ! -s "$into/$suite.sources" ] || return 0
  done
  rm -f "$into/$suite.sources"
  for file in /etc/apt/sources.list /etc/apt/sources.list.d/*.list; do
    [ -r "$file" ] || continue
    awk -v codename="$codename" -v suite="$suite" -v component="$component" '
      $1 == "deb" { at = 2; options = ""
        if ($2 ~ /^\[/) { while (at <= NF) { options = options $at " "; if ($at ~ /\]$/) break; at++ }; at++ }
        if ($(at + 1) != codename) next
        for (i = at + 2; i <= NF; i++) if ($i == "main") { print "deb " options $at " " suite " " component; exit } }' "$file" >"$into/$suite.list"
    [ ! -s "$into/$suite.list" ] || return 0
  done
  rm -f "$into/$suite.list"
  return 1
}

# other_suite SUITE: sets `work`, a new directory, and `apt`, an apt-get command that knows only the packages of SUITE and regards none as
# installed. The suite experimental is not complete, so it comes with unstable.
other_suite() {
  work=$(mktemp -d)
  chmod 755 "$work"
  mkdir -p "$work/sources" "$work/lists/partial" "$work/cache/archives/partial"
  other_sources "$1" "$work/sources" || { rm -rf "$work"; return 1; }
  [ "$1" != experimental ] || other_sources unstable "$work/sources"
  apt=(apt-get -q -o Dir::Etc::sourcelist=/dev/null -o "Dir::Etc::sourceparts=$work/sources" -o "Dir::State::lists=$work/lists"
    -o Dir::State::status=/dev/null -o "Dir::Cache=$work/cache" -o APT::Sandbox::User= -o APT::Get::List-Cleanup=0
    -o Acquire::Retries=1 -o Acquire::http::Timeout=30)
}

install_consul() {
  ! consul_program >/dev/null || return 0
  # the latest releases of Debian and Ubuntu that have a package of Consul
  local suite=bullseye work become=() apt
  ! grep -q '^ID=ubuntu' /etc/os-release || suite=jammy
  if [ "$(id -u)" != 0 ]; then
    command -v sudo >/dev/null || { echo "consul is missing; install it as root, or install sudo and run this again" >&2; return 1; }
    become=(sudo)
  fi
  echo "installing: consul (from Debian's $suite, into $consul_cache)"
  if ! other_suite "$suite"; then
    echo "consul: found no source of this Debian's packages below /etc/apt to derive the one of $suite from." \
      "Put a consul program of version 1.8 or later into the PATH and run this again." >&2
    return 1
  fi
  if ! (
    # `set -e` has no effect here, because the commands are the condition of an `if`. So they are joined by `&&`.
    cd "$work" && "${apt[@]}" update && "${apt[@]}" download consul && dpkg -x consul_*.deb root && root/usr/bin/consul version &&
      "${become[@]}" install -D -m 755 root/usr/bin/consul "$consul_cache/consul.new.$$" &&
      "${become[@]}" mv "$consul_cache/consul.new.$$" "$consul_cache/consul"
  ) >"$work/log" 2>&1; then
    cat "$work/log" >&2
    echo "consul: could not be fetched from Debian's suite $suite, see above." \
      "Put a consul program of version 1.8 or later into the PATH and run this again." >&2
    rm -rf "$work"
    return 1
  fi
  rm -rf "$work"
}

# Unpacks servers of other releases, without installing them. If they can't be had, the tests that need them are skipped, so this function
# never fails.
newer_root=$consul_cache/newer
next_root=$consul_cache/next
s3_root=$consul_cache/s3
pgbouncer_root=$consul_cache/pgbouncer
pgbouncer_next_root=$consul_cache/pgbouncer-next
install_newer() {
  unpack_from forky "$newer_root" unpack_newer "PostgreSQL 18, etcd, ZooKeeper and Patroni"
  unpack_from trixie "$s3_root" unpack_s3 "moto, a server for S3"
  unpack_from trixie "$pgbouncer_root" unpack_pgbouncer "PgBouncer 1.24"
  pgbouncer_root=$pgbouncer_next_root unpack_from forky "$pgbouncer_next_root" unpack_pgbouncer \
    "the newest PgBouncer"
}
# unpack_from SUITE DIRECTORY FUNCTION SERVERS: calls FUNCTION, which downloads packages of SUITE and unpacks them into the directory `root`. Then
# copies `root` to DIRECTORY. SERVERS is a description for the output.
unpack_from() {
  local suite=$1 target=$2 work become=() apt
  [ ! -d "$target" ] || return 0
  [ "$(id -u)" = 0 ] || become=(sudo)
  echo "unpacking: $4 (from Debian's $suite, into $target)"
  if grep -q '^ID=ubuntu' /etc/os-release || ! other_suite "$suite"; then
    echo "There is no source of Debian's packages below /etc/apt, so the tests with these servers are skipped."
    return 0
  fi
  (
    cd "$work" && "${apt[@]}" update && "$3" && "${become[@]}" mkdir -p "$consul_cache" &&
      "${become[@]}" cp -r root "$target.new.$$" && "${become[@]}" mv -T "$target.new.$$" "$target"
  ) >"$work/log" 2>&1 || {
    tail -n 3 "$work/log"
    echo "These servers can't be had from Debian's $suite, see above, so the tests with them are skipped."
  }
  rm -rf "$work"
}
unpack_newer() {
  local packages
  mapfile -t packages < <("${apt[@]}" -s --no-install-recommends install postgresql-18 |
    awk '$1 == "Inst" && $2 ~ /^(lib|zlib1g$|postgresql-(client-)?18$)/ && $2 !~ /^lib(perl|systemd-shared)/ { print $2 }')
  unpack_programs usr/lib/postgresql/18/bin "$newer_root" "${packages[@]}" etcd-server libzookeeper-java patroni
}
# In these suites, apt often finds no set of packages that can be installed together. So this function only follows the dependencies.
unpack_next() {
  local packages version
  version=$(apt-cache "${apt[@]:1}" policy postgresql-19 | awk '$1 == "Candidate:" { print $2 }')
  mapfile -t packages < <(apt-cache "${apt[@]:1}" depends --recurse --important -o APT::Cache::ShowOnlyFirstOr=true postgresql-19 |
    awk '/^(lib|zlib1g$)/ && !/perl|systemd-shared|^libpq5$/')
  unpack_programs usr/lib/postgresql/19/bin "$next_root" "${packages[@]}" \
    postgresql-19 postgresql-client-19 "libpq5=$version"
}
# unpack_programs BIN DIRECTORY PACKAGE…: the programs in BIN use the C library and the other libraries of their own release, because those of this
# machine's release may be too old.
unpack_programs() {
  local file loader libraries
  "${apt[@]}" download "${@:3}" || return 1
  for file in *.deb; do dpkg -x "$file" root || return 1; done
  for file in "root/$1"/*; do
    loader=$(patchelf --print-interpreter "$file") && libraries=$(find root/usr/lib -name libc.so.6) || return 1
    patchelf --set-interpreter "$2/usr$loader" --force-rpath --set-rpath "$2${libraries:4:-10}" "$file" || return 1
  done
}
unpack_pgbouncer() {
  local packages
  mapfile -t packages < <("${apt[@]}" -s --no-install-recommends install pgbouncer |
    awk '$1 == "Inst" && $2 ~ /^(lib|zlib1g$)/ && $2 !~ /perl|-bin$|systemd-shared/ { print $2 }')
  unpack_programs usr/sbin "$pgbouncer_root" "${packages[@]}" pgbouncer
}
# moto runs with the Python of this machine's release, so the packages that moto imports come from the same release.
unpack_s3() {
  local packages file
  mapfile -t packages < <(apt-get -s -o Dir::State::status=/dev/null --no-install-recommends install \
    python3-boto3 python3-cryptography python3-flask python3-flask-cors python3-responses python3-xmltodict |
    awk '$1 == "Inst" && $2 ~ /^python3-/ && $2 !~ /^python3-(minimal|distutils|lib2to3)$/ { print $2 }')
  "${apt[@]}" download python3-moto && apt-get -q -o APT::Sandbox::User= download "${packages[@]}" || return 1
  for file in *.deb; do dpkg -x "$file" root || return 1; done
  PYTHONPATH=$PWD/root/usr/lib/python3/dist-packages /usr/bin/python3 -c 'import moto.server'
}

# install_server_headers MAJOR [CPU]: unpacks the headers that the server module needs, unless they
# are there already. CPU is x86_64 or aarch64. Says why if it fails.
headers_root=$consul_cache/headers
install_server_headers() {
  local major=$1 cpu=${2:-$(uname -m)} become=() scratch status=0
  local target=$headers_root/$cpu/$major
  [ ! -e "$target" ] || return 0
  [[ $cpu != "$(uname -m)" || ! -e /usr/include/postgresql/$major/server/postgres.h ]] || return 0
  [ "$(id -u)" = 0 ] || become=(sudo)
  echo "unpacking: the server headers of PostgreSQL $major (into $target)"
  scratch=$(mktemp -d)
  (
    cd "$scratch" &&
      { headers_of_this_release || headers_of_conda || headers_of_other_release; } &&
      chmod -R a+rX headers && "${become[@]}" mkdir -p "${target%/*}" &&
      "${become[@]}" cp -r headers "${target%/*}/.$major.$$" &&
      "${become[@]}" mv -T "${target%/*}/.$major.$$" "$target"
  ) >"$scratch/log" 2>&1 || [ -e "$target" ] || {
    tail -n 3 "$scratch/log"
    echo "Neither apt nor micromamba has the server headers of PostgreSQL $major for $cpu." \
      "Add PostgreSQL's own repository to apt, or install micromamba."
    status=1
  } >&2
  rm -rf "$scratch"
  return $status
}
# These functions create the directory `headers`.
headers_of_package() { # headers_of_package APT_COMMAND…
  "$@" download "postgresql-server-dev-$major" && dpkg -x postgresql-server-dev-*.deb package &&
    mv "package/usr/include/postgresql/$major/server" headers
}
headers_of_this_release() {
  [ "$cpu" = "$(uname -m)" ] && headers_of_package apt-get -q -o APT::Sandbox::User=
}
headers_of_conda() {
  micromamba create -y -q --no-deps -p "$PWD/conda" -c conda-forge \
    --platform "linux-${cpu#x86_}" "libpq=$major" && mv conda/include/server headers
}
headers_of_other_release() {
  local -A suites=([13]=bullseye [15]=bookworm [17]=trixie [18]=forky [19]=experimental)
  local -A architectures=([x86_64]=amd64 [aarch64]=arm64)
  local work apt
  [ -n "${suites[$major]:-}" ] && TMPDIR=$PWD other_suite "${suites[$major]}" || return 1
  apt+=(-o "APT::Architecture=${architectures[$cpu]}" -o "APT::Architectures=${architectures[$cpu]}")
  "${apt[@]}" update && headers_of_package "${apt[@]}"
}
released_majors=(13 14 15 16 17 18) # the packages have a module for each of them
# Adds 19 to released_majors if conda-forge or Debian has its final headers. These replace the
# unpacked headers and server of a prerelease, which fit only each other.
add_final_19() {
  local offered become=() status=0
  [ "$(id -u)" = 0 ] || become=(sudo)
  if ! has_final_19 "$headers_root"; then
    offered=$(mktemp -d)
    headers_root=$offered install_server_headers 19 >/dev/null && has_final_19 "$offered" ||
      status=1
    "${become[@]}" rm -rf "$offered"
    [ $status = 0 ] || return 0
    "${become[@]}" rm -rf "$headers_root"/*/19 "$next_root"
  fi
  released_majors+=(19)
}
has_final_19() { # has_final_19 HEADERS_ROOT
  grep -qs '^#define PG_VERSION "19\.' \
    {"$1/$(uname -m)/19",/usr/include/postgresql/19/server}/pg_config.h
}
# Installs the headers of each version below /usr/lib/postgresql. Only the newest one must succeed.
install_headers_of_servers() {
  local program major
  for program in /usr/lib/postgresql/*/bin/postgres; do
    major=$(cut -d / -f 5 <<<"$program")
    [[ ! $major =~ ^1[3-9]$ ]] || install_server_headers "$major" ||
      [ "$program" != "$(postgres_programs)/postgres" ] || return 1
  done
}

# install_postgres_tests MAJOR: unpacks PostgreSQL's regression and isolation tests from the source
# package of the installed server, and sets `postgres_tests`. Skips the calling test if it fails.
install_postgres_tests() {
  local major=$1 version
  version=$(dpkg-query -W -f '${Version}' "postgresql-$major") ||
    machine_lacks "a PostgreSQL server from Debian's packages"
  postgres_tests=$consul_cache/postgres-tests-$version
  unpack_from "$(. /etc/os-release && echo "$VERSION_CODENAME")" "$postgres_tests" \
    unpack_postgres_tests "the tests of PostgreSQL $version"
  [ -d "$postgres_tests" ] || missing_from_debian "the source of PostgreSQL $version"
}
# The library of the tests needs the headers of the server's own minor version.
unpack_postgres_tests() {
  # The machine's own sources include the security updates.
  cp /etc/apt/sources.list.d/* /etc/apt/sources.list sources
  sed -i 's/^deb \(.*\)/&\ndeb-src \1/; s/^Types: .*/Types: deb deb-src/' sources/*
  "${apt[@]}" update
  "${apt[@]}" download "postgresql-server-dev-$major=$version" && dpkg -x ./*.deb package &&
    "${apt[@]}" source --download-only "postgresql-$major=$version" && mkdir root &&
    tar -xf postgresql-*.orig.tar.* -C root --strip-components=3 --wildcards \
      '*/src/test/regress' '*/src/test/isolation' &&
    cp "/usr/lib/postgresql/$major/lib"/{autoinc,refint}.so root/regress &&
    cc -shared -fPIC -O1 -w -fno-strict-aliasing -fwrapv -D_GNU_SOURCE -o root/regress/regress.so \
      -I "package/usr/include/postgresql/$major/server" root/regress/regress.c &&
    chmod -R a+rX root
}

# The driver `pg` is only unpacked, because its package conflicts with a Node.js that is not Debian's.
node_pg_root=$consul_cache/node-pg
install_node_pg() { unpack_from bookworm "$node_pg_root" unpack_node_pg "the driver pg for Node.js"; }
unpack_node_pg() {
  local file
  "${apt[@]}" download node-pg node-split2 node-xtend || return 1
  for file in *.deb; do dpkg -x "$file" root || return 1; done
}

# pgaudit is only unpacked, so that other tests do not find it in the server's directory.
pgaudit_root=$consul_cache/pgaudit
install_pgaudit() { unpack_from bookworm "$pgaudit_root" unpack_pgaudit pgaudit; }
unpack_pgaudit() { "${apt[@]}" download postgresql-15-pgaudit && dpkg -x ./*.deb root; }

# install_postgres_major MAJOR: installs this version of PostgreSQL, unless it is there already.
# Says why if it fails. It comes from conda-forge, and 19 from Debian while conda-forge lacks it.
# The programs contain their own path, so they are installed in place.
majors_root=$consul_cache/majors
major_programs() {
  if [[ $1 = 19 && -d $next_root ]]; then echo "$next_root/usr/lib/postgresql/19/bin"
  else echo "$majors_root/$1/bin"; fi
}
install_postgres_major() {
  [[ $1 = 19 && -d $next_root ]] || install_from_conda "$majors_root/$1" "postgresql=$1" || {
    [ "$1" = 19 ] || return 1
    unpack_from experimental "$next_root" unpack_next "PostgreSQL 19"
    "$(major_programs 19)/postgres" --version
  }
}
# install_from_conda DIRECTORY PACKAGE…: installs packages of conda-forge, unless they are there
# already. Says why if it fails.
install_from_conda() {
  local target=$1 parent=${1%/*}
  [ ! -e "$target/complete" ] || return 0
  command -v micromamba >/dev/null || { echo "there is no micromamba to install $2 with"; return 1; }
  mkdir -p "$parent" 2>/dev/null || sudo install -d -o "$(id -u)" "$parent" || return 1
  # Several tests may need the packages at the same time.
  (
    flock 9 || exit
    [ ! -e "$target/complete" ] || exit 0
    micromamba create -y -q -p "$target" -c conda-forge "${@:2}" && chmod -R a+rX "$target" && touch "$target/complete"
  ) 9<"$parent"
}

# The versions that RHEL 9 has.
el9_root=$consul_cache/el9
install_oldest_python() { install_from_conda "$el9_root/python" python=3.9; }
# The sysroot is the C library of AlmaLinux 9. The other packages would replace libstdc++ by a newer
# one, so each group has its own directory.
install_oldest_libraries() {
  install_from_conda "$el9_root/sysroot" sysroot_linux-64=2.34 &&
    install_from_conda "$el9_root/cxx" libstdcxx-ng=11.4 libgcc-ng=11.4 &&
    install_from_conda "$el9_root/libraries" openssl=3.0 libpq=13 &&
    install_from_conda "$el9_root/sqlite" sqlite=3.34
}

# What tests/page needs. Prometheus is only unpacked, because its package would start a service. Ubuntu has no package of Chromium. Without
# these programs their tests are skipped, so this function never fails.
prometheus_root=$consul_cache/prometheus
prometheus_program() { # prometheus_program NAME: prints its path; false when there is none
  command -v "$1" || { [ -x "$prometheus_root/usr/bin/$1" ] && echo "$prometheus_root/usr/bin/$1"; }
}
install_monitoring() {
  install_packages chromium-headless-shell fonts-dejavu-core node-typescript || echo "The tests of the status page are skipped."
  unpack_from bookworm "$prometheus_root" unpack_prometheus Prometheus
}
unpack_prometheus() { "${apt[@]}" download prometheus && dpkg -x prometheus_*.deb root; }

# Kubernetes for the tests: kube-apiserver, kubelet and the other servers, kubectl, helm and coredns. Debian has no current packages of them, so
# they come from conda-forge if micromamba is installed. Programs in the PATH come first. Without the programs, the tests that need them are
# skipped, so install_kubernetes never fails.
kubernetes_root=$consul_cache/kubernetes
kubernetes_program() { # kubernetes_program NAME: prints its path; false when there is none
  command -v "$1" || { [ -x "$kubernetes_root/bin/$1" ] && echo "$kubernetes_root/bin/$1"; }
}
install_kubernetes() {
  local name absent=0 work become=()
  for name in kube-apiserver kubelet kubectl helm coredns; do kubernetes_program "$name" >/dev/null || absent=1; done
  [ "$absent" = 1 ] && [ ! -d "$kubernetes_root" ] || return 0
  if ! command -v micromamba >/dev/null; then
    echo "Kubernetes is not in the PATH, and there is no micromamba to install it with, so the tests with Kubernetes are skipped."
    return 0
  fi
  [ "$(id -u)" = 0 ] || become=(sudo)
  echo "unpacking: Kubernetes, Helm and CoreDNS (from conda-forge, into $kubernetes_root)"
  work=$(mktemp -d)
  # The versions are fixed: from 1.35 on, kubelet refuses machines with cgroup v1.
  (
    micromamba create -y -q -p "$work/root" -c conda-forge kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0 coredns &&
      "${become[@]}" mkdir -p "$consul_cache" && "${become[@]}" cp -r "$work/root" "$kubernetes_root.new.$$" &&
      "${become[@]}" chmod -R a+rX "$kubernetes_root.new.$$" && "${become[@]}" mv -T "$kubernetes_root.new.$$" "$kubernetes_root"
  ) >"$work/log" 2>&1 || {
    tail -n 3 "$work/log"
    echo "Kubernetes can't be had from conda-forge, see above, so the tests with it are skipped."
  }
  rm -rf "$work"
}
