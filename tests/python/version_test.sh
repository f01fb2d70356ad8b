#!/usr/bin/env bash
# version_test.sh LIBRARY_DIR oldest|newest: runs the tests of the package with the oldest or the
# newest Python that it supports.
# Exit status 77 (skipped): micromamba can't install that version.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../support/install.sh"
if [ "$2" = oldest ]; then
  root=$el9_root/python
  install_oldest_python || missing_from_conda "Python 3.9"
else
  root=$consul_cache/python-3.15
  install_from_conda "$root" python=3.15 || missing_from_conda "Python 3.15"
fi
export PYTHONPATH=$here/../../libspilo/python PYTHONDONTWRITEBYTECODE=1 LD_LIBRARY_PATH=$1
exec "$root/bin/python3" -m unittest discover -s "$here"
