# Sourced by tests/run.sh: runs ctest, and records each passed test at once. An interrupted run can then continue.
# JOURNAL is a file. Its first line names the sources. Each further line has a build directory and the name of a test.

# Prints a checksum of all files that a build or a test reads.
sources_checksum() {
  find . \( -path './build*' -o -path ./.git -o -path ./.cache -o -name __pycache__ \) -prune -o -type f -print0 |
    LC_ALL=C sort -z | xargs -0 sha256sum | sha256sum | cut -d' ' -f1
}

# journal_open FILE never|unchanged|always: the second argument tells when the passed tests of an earlier run still count.
journal_open() {
  local sources earlier=""
  JOURNAL=$1
  sources=$(sources_checksum)
  [ ! -s "$JOURNAL" ] || earlier=$(head -n 1 "$JOURNAL")

  if [ "$2" != never ] && [ "$earlier" = "$sources" ]; then
    echo "continuing: $(journal_count) tests have passed already; delete $JOURNAL to run them again"
  elif [ "$2" = always ] && [ -n "$earlier" ]; then
    echo "continuing: $(journal_count) tests have passed already, but the sources have changed since then"
  else
    mkdir -p "$(dirname "$JOURNAL")"
    echo "$sources" >"$JOURNAL"
  fi
}
journal_count() { tail -n +2 "$JOURNAL" | sort -u | wc -l; }

count_tests() { ctest --test-dir "$1" -N "${@:2}" 2>/dev/null | sed -n 's/^Total Tests: //p'; } # count_tests BUILD_DIR ARGUMENT…

# journal_run BUILD_DIR ARGUMENT…: runs the tests that these arguments of ctest select, except those that have passed.
journal_run() {
  local build=$1 passed line
  shift
  passed=$(awk -v build="$build" '$1 == build { printf "%s%s", bar, $2; bar = "|" }' "$JOURNAL")
  if [ -n "$passed" ]; then
    set -- "$@" -E "^($passed)\$"
    [ "$(count_tests "$build" "$@")" != 0 ] || return 0
  fi

  ctest --test-dir "$build" --output-on-failure --no-tests=error "$@" | while IFS= read -r line; do
    [[ ! $line =~ ^\ *[0-9]+/[0-9]+\ Test\ +#[0-9]+:\ ([^ ]+)\ \.*\ +Passed ]] || echo "$build ${BASH_REMATCH[1]}" >>"$JOURNAL"
    printf '%s\n' "$line"
  done
  return "${PIPESTATUS[0]}"
}
