#!/usr/bin/env bash
# contents.sh FORM [PART]: describes the libraries of others whose code is in our binaries.
#   notices          their licences
#   built-using      the field of this name for a Debian package
#   bundled          what an RPM provides
#   spdx VERSION     a bill of materials in SPDX 2.3, for this version of libspilo
# PART is `shared` for libspilo1 alone. The facts come from the packages of this machine, or from
# those below SPILO_SYSROOT in a cross build.
set -euo pipefail
root=${SPILO_SYSROOT:-} form=${1:-}

# The name, the Debian package, the licence, the first part that contains it, and its CPE.
table=(
  'boost libboost-json[0-9]*-dev BSL-1.0 shared boost:boost'
  'fmt libfmt-dev MIT shared fmt:fmt'
  'yaml-cpp libyaml-cpp-dev MIT shared yaml-cpp_project:yaml-cpp'
  'zookeeper libzookeeper-st-dev Apache-2.0+BSD-3-Clause shared apache:zookeeper'
  'cli11 libcli11-dev BSD-3-Clause programs -'
  'glibc libc6-dev LGPL-2.1-or-later shared gnu:glibc'
)

each_library() { # each_library FUNCTION [PART]: calls the function with the variables of each row
  local row name pattern licence part cpe package source debian_version version found
  # shellcheck disable=SC2016 # dpkg-query expands these
  local fields='${db:Status-Status} ${Package} ${source:Package} ${source:Version}\n'
  for row in "${table[@]}"; do
    read -r name pattern licence part cpe <<<"$row"
    [[ ${2:-} != shared || $part = shared ]] || continue
    found=$(dpkg-query --admindir="$root/var/lib/dpkg" -Wf "$fields" "$pattern" |
      grep '^installed ' | sort -V | tail -n 1) ||
      { echo "contents.sh: no package $pattern is installed. Install it" >&2; exit 1; }
    read -r _ package source debian_version <<<"$found"
    version=${debian_version#*:} version=${version%%[-+~]*} licence=${licence/+/ AND }
    "$1"
  done
}

notice() {
  local file=$root/usr/share/doc/$package/copyright
  printf '\n======== %s %s (%s), from the source package %s %s\n\n' \
    "$name" "$version" "$licence" "$source" "$debian_version"
  case $name in
    # Boost's file has 2 MB, because it lists the authors of each source file.
    boost) awk -v RS= '/^License: BSL-1.0\n/' "$file" ;;
    zookeeper)
      echo "This product includes software developed at The Apache Software Foundation."
      cat "$file" ;;
    glibc)
      echo "Only spilo-guard contains glibc. To link it with another one, build it from its source."
      cat "$file" ;;
    *) cat "$file" ;;
  esac
}
notices() {
  local text
  echo "The binaries of libspilo contain code of these libraries."
  each_library notice
  for text in Apache-2.0 LGPL-2.1; do
    printf '\n======== The licence %s\n\n' $text
    cat /usr/share/common-licenses/$text
  done
}

built_using() { echo "$source (= $debian_version)"; }
bundled() { echo "bundled($name) = $version"; }

spdx_reference() { # spdx_reference CATEGORY TYPE LOCATOR
  printf '{"referenceCategory": "%s", "referenceType": "%s", "referenceLocator": "%s"}' "$@"
}
spdx_package() {
  local references escaped=${debian_version//+/%2B}
  references=$(spdx_reference PACKAGE-MANAGER purl \
    "pkg:deb/$(. /etc/os-release && echo "$ID")/$source@${escaped//:/%3A}?arch=source")
  [ "$cpe" = - ] ||
    references+=", $(spdx_reference SECURITY cpe23Type "cpe:2.3:a:$cpe:$version:*:*:*:*:*:*:*")"
  cat <<JSON
    {"SPDXID": "SPDXRef-$name", "name": "$name", "versionInfo": "$debian_version",
     "downloadLocation": "NOASSERTION", "filesAnalyzed": false, "licenseDeclared": "$licence",
     "externalRefs": [$references]},
JSON
}
spdx_relationship() {
  cat <<JSON
    {"spdxElementId": "SPDXRef-libspilo", "relationshipType": "CONTAINS",
     "relatedSpdxElement": "SPDXRef-$name"},
JSON
}
spdx() {
  local packages relationships
  packages=$(each_library spdx_package)
  relationships=$(each_library spdx_relationship)
  cat <<JSON
{
  "spdxVersion": "SPDX-2.3", "dataLicense": "CC0-1.0", "SPDXID": "SPDXRef-DOCUMENT",
  "name": "libspilo-$1",
  "documentNamespace": "https://spdx.org/spdxdocs/libspilo-$1-$(</proc/sys/kernel/random/uuid)",
  "creationInfo": {"created": "$(date -u +%FT%TZ)", "creators": ["Tool: libspilo-$1"]},
  "packages": [
$packages
    {"SPDXID": "SPDXRef-libspilo", "name": "libspilo", "versionInfo": "$1",
     "downloadLocation": "NOASSERTION", "filesAnalyzed": false, "licenseDeclared": "Apache-2.0"}
  ],
  "relationships": [
$relationships
    {"spdxElementId": "SPDXRef-DOCUMENT", "relationshipType": "DESCRIBES",
     "relatedSpdxElement": "SPDXRef-libspilo"}
  ]
}
JSON
}

case $form in
  notices) notices ;;
  built-using) each_library built_using "${2:-}" | paste -sd , | sed 's/,/, /g' ;;
  bundled) each_library bundled "${2:-}" | paste -sd , ;;
  spdx) spdx "${2:?the version is missing}" ;;
  *) sed -n '2,/^set /s/^# //p' "$0" >&2; exit 2 ;;
esac
