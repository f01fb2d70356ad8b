# ../packages.sh gives rpmbuild finished files: one directory below %%{staged} for each package.
# Installing or upgrading the packages starts and stops no service.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w6.gzdio
# The private libraries serve only libspilo.so.
%global __provides_exclude_from ^/usr/(lib64|libexec)/spilo/
%global __requires_exclude ^lib(boost_json|boost_url|yaml-cpp)[.]so

Name: spilo
Version: %{spilo_version}
Release: 1
Summary: High availability for PostgreSQL: agent and command line
License: Apache-2.0 AND BSL-1.0 AND MIT AND BSD-3-Clause AND LGPL-2.1-or-later
Provides: %{bundled_programs}
Requires(pre): shadow-utils

%description
The agent spilod keeps the PostgreSQL server of this machine in its cluster,
spilo-setup sets a cluster up, spiloctl operates it, spilo-backup makes its
backups, and spilo-router gives it one address.

%package -n libspilo1
Summary: High availability for PostgreSQL: shared library
License: Apache-2.0 AND BSL-1.0 AND MIT AND BSD-3-Clause AND LGPL-2.1-or-later
Provides: %{bundled_shared}

%description -n libspilo1
The C interface, with which programs in any language operate a cluster,
run a node or elect a leader. The package has the guard and the server
module that a node needs.

%package -n libspilo-devel
Summary: High availability for PostgreSQL: C development files
License: Apache-2.0
Requires: libspilo1 = %{version}-%{release}

%description -n libspilo-devel
The C headers and the file for pkg-config, for programs and store plug-ins.

%package -n python3-spilo
Summary: High availability for PostgreSQL: Python 3 module
License: Apache-2.0
BuildArch: noarch
AutoReqProv: no
Requires: python(abi) = 3.9, libspilo1 >= %{version}

%description -n python3-spilo
The package spilo, with which Python programs operate a cluster, run a node
or elect a leader.

%install
for package in spilo libspilo1 libspilo-devel python3-spilo; do
  cd "%{staged}/$package"
  cp -a usr "%{buildroot}"
  # A package owns no directory of the system.
  find usr -type d -path '*spilo*' -printf '%%%%dir "/%%p"\n' -o -type d -o \
    -name '*.pyc' -printf '%%%%ghost "/%%p"\n' -o \
    -path 'usr/share/licenses/*' -printf '%%%%license "/%%p"\n' -o \
    -path 'usr/share/*' -printf '%%%%doc "/%%p"\n' -o \
    -printf '"/%%p"\n' >"%{_builddir}/$package.files"
done

# The units run as postgres, also a router on a machine without PostgreSQL. The account has the
# number and the home that PostgreSQL's packages give it, so they can be installed later.
%pre
getent group postgres >/dev/null || groupadd -r -o -g 26 postgres
getent passwd postgres >/dev/null ||
  useradd -r -o -u 26 -g postgres -M -d /var/lib/pgsql -s /bin/bash -c "PostgreSQL Server" postgres

%post
[ ! -d /run/systemd/system ] || systemctl daemon-reload || :

%postun
[ ! -d /run/systemd/system ] || systemctl daemon-reload || :

%files -f spilo.files
%files -n libspilo1 -f libspilo1.files
%files -n libspilo-devel -f libspilo-devel.files
%files -n python3-spilo -f python3-spilo.files
