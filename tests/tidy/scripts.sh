#!/usr/bin/env bash
# scripts.sh SOURCE_DIR: runs the formatters and linters of the shell, Python and Node.js scripts. tests/page checks the scripts of the status page.
set -u
cd "$1" || exit 2
bad=0
mapfile -t scripts < <(find .ci cmake examples libspilo tests -type f \( -name '*.sh' -o -path '.ci/*' -o -path 'cmake/debian/python/*' -o -path 'cmake/debian/post*' \) | sort)
mapfile -t programs < <(grep -l '^#!' "${scripts[@]}")
mapfile -t sourced < <(grep -L '^#!' "${scripts[@]}")
shellcheck "${programs[@]}" || bad=1
# A sourced script has variables that only its callers set or read, so the checks for unused and unset variables are off.
shellcheck --exclude=SC2034,SC2153,SC2154 "${sourced[@]}" || bad=1
# Shell has the same 100 columns as C++ and Python. Scripts that are older than this rule are exempt.
mapfile -t newer < <(printf '%s\n' "${scripts[@]}" | grep -vxFf tests/tidy/wide_scripts.txt)
if LC_ALL=C.UTF-8 grep -nE '^.{101}' "${newer[@]}" /dev/null; then
  echo "these lines have more than 100 columns"
  bad=1
fi

mapfile -t python < <(find . -name '*.py' -not -path './build*' | sort)
flake8 "${python[@]}" || bad=1
# Each year's black has its own style. This project follows that of 2023, which is in Debian 12.
if [[ $(black --version) != 'black, 23.'* ]]; then
  echo "skipped: the format of Python, because this is not black 23"
elif ! black --quiet --check --diff --line-length 100 "${python[@]}"; then
  echo '`black --line-length 100` on these files mends their format'
  bad=1
fi

# mypy checks each directory by itself, because two directories can have scripts with one name.
cache=$(mktemp -d)
trap 'rm -rf "$cache"' EXIT
while read -r directory; do
  # Some scripts import a library without types. A comment there tells mypy to ignore this error. Newer versions of mypy have another name for the
  # error, and would report such a comment as unused.
  MYPYPATH=libspilo/python:tests/router:tests/module mypy --strict --no-warn-unused-ignores --no-error-summary --cache-dir="$cache" "$directory"/*.py || bad=1
done < <(dirname "${python[@]}" | sort -u)

mapfile -t node < <(find examples tests -name '*.js' | sort)
# A Node.js that is not Debian's does not look for Debian's modules.
NODE_PATH=/usr/share/nodejs:/usr/lib/nodejs eslint --format unix --no-eslintrc --config tests/tidy/eslint.json "${node[@]}" || bad=1
clang-format-22 --dry-run -Werror "${node[@]}" || bad=1

[ "$bad" = 0 ] && echo "scripts: ${#scripts[@]} shell, ${#python[@]} Python and ${#node[@]} Node.js scripts are right"
exit "$bad"
