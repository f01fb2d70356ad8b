#!/usr/bin/env bash
# build_wheel.sh DIRECTORY: puts the wheel of the package `spilo` into DIRECTORY, without a network.
# It needs the Debian packages python3-build, python3-setuptools and python3-wheel.
set -euo pipefail
[ $# = 1 ] || { echo "usage: build_wheel.sh DIRECTORY" >&2; exit 2; }

# setuptools writes beside the sources, so it gets a copy.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp -rL "$(dirname "$0")"/{pyproject.toml,README.md,LICENSE,spilo} "$work"
/usr/bin/python3 -I -m build --wheel --no-isolation --outdir "$1" "$work"
