#!/usr/bin/env bash
# image_root.sh TARGET [MAJOR…]: makes the files of the image in the empty directory TARGET. It copies them from this Debian or Ubuntu system.
# They are PostgreSQL (the given major versions, or the newest one), the programs of the package `spilo`, and the libraries that these need.
# image_root.sh --packages [MAJOR…]: prints the packages that this system must have for that.
#   PROGRAMS=DIR  directory with the unpacked package `spilo`, if the package is not installed
#   EXTENSIONS=…  further packages, which are copied with all that they depend on
#   LOCALES=…     locales of the image, besides C.UTF-8 (en_US)
set -euo pipefail
umask 022 # the container's user must be able to read everything
[ $# -ge 1 ] || { sed -n '2,/^set /s/^# //p' "$0"; exit 2; }
fail() { echo "$*" >&2; exit 1; }
target=$1 programs=${PROGRAMS:-} majors=("${@:2}")
read -ra extensions <<<"${EXTENSIONS:-}"
[ $# -gt 1 ] || mapfile -t majors < <(compgen -G '/usr/lib/postgresql/*/bin/postgres' | cut -d / -f 5 | sort -n | tail -1)
# Java clients send old names of time zones, such as this one. Newer releases have these names in a package of their own.
old_zone=/usr/share/zoneinfo/Asia/Calcutta

if [ "$target" = --packages ]; then
  packages=(binutils ca-certificates hostname less locales nano ncurses-base pgbackrest pgbouncer procps tzdata "${majors[@]/#/postgresql-}" "${extensions[@]}")
  [ ${#majors[@]} -gt 0 ] || packages+=(postgresql)
  [ -e "$old_zone" ] || [ -z "$(apt-cache show tzdata-legacy 2>/dev/null)" ] || packages+=(tzdata-legacy)
  echo "${packages[*]}"
  exit
fi
[ ${#majors[@]} -gt 0 ] || fail "PostgreSQL is not installed here"
target=$(mkdir -p "$target" && cd "$target" && pwd)
[ -z "$(ls -A "$target")" ] || fail "$target is not empty"

add() { # add PATH…: copies it with its parent directories, but not the targets of links
  local path
  for path in "$@"; do
    mkdir -p "$target$(dirname "$path")"
    cp -a "$path" "$target$(dirname "$path")/"
  done
}

add_packages() { # add_packages PACKAGE…: copies their files below /usr, without documentation and headers
  dpkg-query -L "$@" | sed -E 's,^/(bin|sbin|lib|lib64)/,/usr/\1/,' | grep '^/usr/' |
    grep -vE '^/usr/(include|share/(doc|doc-base|info|lintian|locale|man))(/|$)' | sort -u | cut -c 2- |
    tar -C / -c --no-recursion --verbatim-files-from -T - | tar -C "$target" -x
}

# with_dependencies PACKAGE…: prints these packages and all installed ones that they depend on. They can hold data that `ldd` does not show, such as
# the projections of PostGIS. Leaves out PostgreSQL, the C library and the tools for installing.
with_dependencies() {
  dpkg-query -W -f '${db:Status-Status}\t${Package}\t${Architecture}\t${Pre-Depends},${Depends}\n' |
    awk -F '\t' -v wanted="$*" -v native="$(dpkg --print-architecture)" '
      function visit(name,  names, count, i) {
        if (!(name in needs) || seen[name]++ || name ~ /^(postgresql(-client)?-([0-9]+|common)|libc6|tzdata|dpkg|debconf|ucf)$/) return
        print name ":" architecture[name]
        count = split(needs[name], names, /[,|]/)
        for (i = 1; i <= count; ++i) visit(names[i])
      }
      $1 == "installed" && ($3 == native || $3 == "all") { gsub(/\([^)]*\)|:[a-z0-9]+| /, "", $4); needs[$2] = $4; architecture[$2] = $3 }
      END { count = split(wanted, names, " "); for (i = 1; i <= count; ++i) visit(names[i]) }'
}

# Copies the targets of links that lead out of the image, for example through /etc/alternatives.
add_link_targets() {
  local link links real
  mapfile -t links < <(find "$target/usr" -type l \( -lname '/*' -o -xtype l \))
  for link in "${links[@]}"; do
    real=$(realpath -qe "${link#"$target"}") || continue
    [ -e "$target$real" ] || add "$real"
    ln -sfn "$real" "$link"
  done
}

# check_pgbackrest MAJOR: fails if pgBackRest can't read data of this version. An upgrade to it would end the archiving, and has no way back.
check_pgbackrest() (
  trial=$(mktemp -d -p /tmp) as_user=()
  trap 'rm -rf "$trial"' EXIT
  cd "$trial"
  [ "$(id -u)" != 0 ] || { chown nobody . && as_user=(setpriv --reuid=nobody --regid=nogroup --clear-groups); }
  LC_ALL=C "${as_user[@]}" "/usr/lib/postgresql/$1/bin/initdb" --no-sync -A trust -D data >/dev/null
  "${as_user[@]}" pgbackrest --no-config --no-online --log-level-file=off --stanza=trial "--pg1-path=$trial/data" "--repo1-path=$trial" \
    "--lock-path=$trial" stanza-create || fail "$(pgbackrest version) can't back up PostgreSQL $1; install a newer package pgbackrest"
)

mkdir -p "$target"/{usr/{bin,lib,lib64,sbin,libexec},etc,dev,proc,sys,run,root,home/postgres/{pgdata,pgwal}}
for name in bin lib lib64 sbin; do ln -s "usr/$name" "$target/$name"; done
mkdir -m 1777 "$target/tmp"

for extension in "${extensions[@]}"; do
  mapfile -t packages < <(with_dependencies "$extension")
  [ ${#packages[@]} -gt 0 ] || fail "$extension is not an installed package with an extension"
  add_packages "${packages[@]}"
  for major in $(compgen -G "$target/usr/lib/postgresql/[0-9]*" | sed 's,.*/,,'); do
    [[ " ${majors[*]} " = *" $major "* ]] || fail "$extension is for PostgreSQL $major, but the image has ${majors[*]}; see build.sh --major"
  done
done
for major in $(printf '%s\n' "${majors[@]}" | sort -n); do
  [ -x "/usr/lib/postgresql/$major/bin/postgres" ] || fail "PostgreSQL $major is not installed here"
  [ -e "$programs/usr/libexec/spilo/spilo-module-$major.so" ] ||
    fail "the package spilo has no server module for PostgreSQL $major; run libspilo/module/headers.sh $major, and build it again"
  add "/usr/lib/postgresql/$major" "/usr/share/postgresql/$major"
  # Leave out headers, manuals and PostgreSQL's JIT compiler. The compiler is larger than everything else in the image.
  rm -rf "$target/usr/lib/postgresql/$major"/lib/{bitcode,pgxs,llvmjit*} "$target/usr/share/postgresql/$major/man"
  # initdb runs a server with this file. In a Pod that has not requested huge pages, `try` can end in a bus error.
  sed -i 's/^#huge_pages = try/huge_pages = off/' "$target/usr/share/postgresql/$major/postgresql.conf.sample"
  # The PATH has the programs of the newest version, whose clients also work with older servers.
  (cd "$target/usr/bin" && ln -sf "../lib/postgresql/$major/bin/"* .)
done
add_link_targets
mkdir -p "$target/usr/libexec/spilo"
cp "$programs"/usr/bin/{spilod,spiloctl,spilo-appliance} "$target/usr/bin/"
cp "$programs"/usr/libexec/spilo/* "$target/usr/libexec/spilo/"
install -Dm 644 {"$programs","$target"}/usr/share/licenses/spilo/NOTICES
ln -s spiloctl "$target/usr/bin/patronictl"
# Commands for the agent, archive_command, callbacks and shell users. initdb runs `locale` to find the collations. The Zalando operator runs bash.
for program in sh bash basename cat chmod cmp cp cut date dd df dirname du env false find grep gzip head hostname id kill less ln locale ls mkdir mktemp mv \
  nano ps rm rmdir sed sleep sort stat sync tail tar tee test touch tr true uname wc xargs; do
  found=$(command -v "/usr/bin/$program" || command -v "/bin/$program") || fail "the program $program is missing"
  cp -L --remove-destination "$found" "$target/usr/bin/$program"
done
# psql runs `pager`, and `spiloctl edit-config` runs `editor`. Both need the descriptions of terminals.
ln -s less "$target/usr/bin/pager"
ln -s nano "$target/usr/bin/editor"
add_packages ncurses-base

# The router, for containers with the entry point spilo-router.
cp "$programs/usr/bin/spilo-router" "$target/usr/bin/"
cp /usr/sbin/pgbouncer "$target/usr/bin/" || fail "install the package pgbouncer"

# Backups. With the link, `pgbackrest` finds its configuration without arguments. A directory for the backups can be mounted at /backups.
cp /usr/bin/pgbackrest "$target/usr/bin/" || fail "install the package pgbackrest"
[ ${#majors[@]} = 1 ] || check_pgbackrest "$(printf '%s\n' "${majors[@]}" | sort -n | tail -1)"
mkdir -p "$target"/{etc/pgbackrest,backups}
ln -s /dev/shm/spilo/pgbackrest.conf "$target/etc/pgbackrest/pgbackrest.conf"

[ -e "$old_zone" ] || fail "the old names of time zones are missing; install the package tzdata-legacy"
add /usr/share/zoneinfo
cp -L /usr/share/zoneinfo/Etc/UTC "$target/etc/localtime" # not the time zone of the machine that makes the image
# The public authorities. OpenSSL looks for them in /usr/lib/ssl.
mkdir -p "$target"/{etc/ssl/certs,usr/lib/ssl}
cp -L /etc/ssl/certs/ca-certificates.crt "$target/etc/ssl/certs/" || fail "install the package ca-certificates"
ln -s /etc/ssl/certs/ca-certificates.crt "$target/usr/lib/ssl/cert.pem"
ln -s /etc/ssl/certs "$target/usr/lib/ssl/certs"
mkdir -p "$target/usr/lib/locale"
for locale in C ${LOCALES-en_US}; do
  localedef -i "$locale" -f UTF-8 "$target/usr/lib/locale/$locale.utf8" 2>/dev/null || [ -e "$target/usr/lib/locale/$locale.utf8/LC_CTYPE" ] ||
    fail "can't make the locale $locale.UTF-8; install the package locales"
done

# Copy the libraries that the programs in the image need.
binaries() { find "$target"/usr/{bin,lib,libexec} -type f \( -perm -100 -o -name '*.so*' \) -print0; }
# The system's libstdc++ comes first, because the loader of the image would not find that of another compiler.
needs() { binaries | LD_LIBRARY_PATH=/usr/lib/$(uname -m)-linux-gnu xargs -0 ldd 2>/dev/null || true; }
libraries=$(needs | grep -oE '(=> |^[[:space:]])/[^ ]+' | sed 's/^[^/]*//' | sort -u)
for library in $libraries; do
  case $library in "$target"*) continue ;; esac
  place=$(realpath "$(dirname "$library")")
  [ -e "$target$place/$(basename "$library")" ] || { mkdir -p "$target$place"; cp -L "$library" "$target$place/$(basename "$library")"; }
done
binaries | xargs -0 strip --strip-unneeded 2>/dev/null || true # strip fails for scripts, which are in the list, too

printf '%s\n' 'root:x:0:0::/root:/bin/sh' 'postgres:x:101:103::/home/postgres:/bin/sh' >"$target/etc/passwd"
printf '%s\n' 'root:x:0:' 'postgres:x:103:' >"$target/etc/group"
printf '%s\n' 'passwd: files' 'group: files' 'hosts: files dns' >"$target/etc/nsswitch.conf"
# The container can run as any user, and this user must be able to write to a new volume. A new volume gets the mode of this directory.
chmod 777 "$target"/home/postgres/{pgdata,pgwal} "$target/backups"
du -sm "$target" | sed 's/\t.*/ MB/'
