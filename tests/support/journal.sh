# Sourced by tests/run.sh: runs ctest, and records each result at once. An interrupted run can then continue.
# JOURNAL is a file. Its first line has the checksums of the sources and of the pages. Each further line is a `Result` of results.py.
results_script=$(realpath "$(dirname "${BASH_SOURCE[0]}")/results.py")

checksum() { # checksum CONDITION…: of the files that a build or a test can read, and that fit these arguments of `find`
  find . \( -path './build*' -o -path ./.git -o -path ./.cache -o -name __pycache__ \) -prune -o -type f "$@" -print0 |
    LC_ALL=C sort -z | xargs -0 sha256sum | sha256sum | cut -d' ' -f1
}

# journal_open FILE never|unchanged|always: the second argument tells when the passed tests of an earlier run still count.
# With `unchanged`, an edit of a page voids only the results of the tests with the label `markdown`.
journal_open() {
  local sources pages earlier="" earlier_pages=""
  JOURNAL=$1
  sources=$(checksum ! -name '*.md' ! -path ./tests/durations.tsv) pages=$(checksum -name '*.md')
  [ ! -s "$JOURNAL" ] || read -r earlier earlier_pages <"$JOURNAL"

  if [ "$2" != never ] && [ "$earlier" = "$sources" ]; then
    journal_keep_passed
    [[ $2 = always || $earlier_pages = "$pages" ]] || journal_forget_readers "$sources $pages"
    echo "continuing: $(journal_count) tests have passed already; delete $JOURNAL to run them again"
  elif [ "$2" = always ] && [ -n "$earlier" ]; then
    journal_keep_passed
    echo "continuing: $(journal_count) tests have passed already, but the sources have changed since then"
  else
    mkdir -p "$(dirname "$JOURNAL")"
    echo "$sources $pages" >"$JOURNAL"
  fi
}
journal_forget_readers() { # journal_forget_readers FIRST_LINE: forgets the tests that read pages, in each build directory
  local readers
  readers=$(list_tests build -L '^markdown$' | xargs)
  awk -F '\t' -v first="$1" -v readers=" $readers " 'NR == 1 { print first } NR > 1 && !index(readers, " " $2 " ")' "$JOURNAL" >"$JOURNAL.new"
  mv "$JOURNAL.new" "$JOURNAL"
}
# Keeps the tests whose last result is a pass. All other tests run again.
journal_keep_passed() {
  awk -F '\t' 'NR == 1 { print; next } { last[$1, $2] = $3 == "passed" ? $0 : "" }
    END { for (test in last) if (last[test] != "") print last[test] }' "$JOURNAL" >"$JOURNAL.new"
  mv "$JOURNAL.new" "$JOURNAL"
}
journal_count() { awk -F '\t' 'NR > 1 && $1 != "stage" && !seen[$1, $2]++ { ++count } END { print count + 0 }' "$JOURNAL"; }
journal_stage() { printf 'stage\t%s\tpassed\t%s\t\n' "$1" "$2" >>"$JOURNAL"; } # journal_stage NAME SECONDS
journal_durations() { "$results_script" "$JOURNAL" durations "$1"; }               # journal_durations FILE
# journal_summary [--strict]: prints the closing lines, and fails if the run has failed.
journal_summary() { "$results_script" "$JOURNAL" summarize "$@"; }

count_tests() { ctest --test-dir "$1" -N "${@:2}" 2>/dev/null | sed -n 's/^Total Tests: //p'; } # count_tests BUILD_DIR ARGUMENT…
# list_tests BUILD_DIR ARGUMENT…: prints the names, without those of the tests that only set up a fixture for them.
list_tests() { ctest --test-dir "$1" -N -FA '.*' "${@:2}" 2>/dev/null | sed -nE 's/^ *Test +#[0-9]+: //p'; }

# journal_run BUILD_DIR ARGUMENT…: runs the tests that these arguments of ctest select, except those that have passed.
journal_run() {
  local build=$1 passed
  shift
  passed=$(awk -F '\t' -v build="$build" '$1 == build && $3 == "passed" { printf "%s%s", bar, $2; bar = "|" }' "$JOURNAL")
  if [ -n "$passed" ]; then
    set -- "$@" -E "^($passed)\$"
    [ "$(count_tests "$build" "$@")" != 0 ] || return 0
  fi

  # Only with --verbose does ctest show why a test was skipped.
  ctest --test-dir "$build" --verbose --no-tests=error "$@" | "$results_script" "$JOURNAL" record "$build"
  [ "${PIPESTATUS[*]}" = "0 0" ]
}
