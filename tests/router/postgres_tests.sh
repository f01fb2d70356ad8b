# Sourced by story.sh: PostgreSQL's own regression and isolation tests, on the session port.
# Their results must be PostgreSQL's, apart from the lines in postgres_differences.txt.

# A switchover changes the results of a test with one of these words, so such a test gets none.
changed_by_switchover=(
  -e 'serial\b' -e sequence -e identity -e nextval # a sequence skips up to 32 values
  -e unlogged                                      # such a table is empty on the next primary
  -e pg_stat_                                      # the statistics are not replicated
)

admit_postgres_tests() {
  create_session_roles
  grep -q 'hostssl all boss' "$WORK/n1.yml" ||
    reload_router 's/^  access:/&\n  - hostssl all boss all scram-sha-256/'
  need ctl edit-config --force -s postgresql.long_transaction_timeout=0 -p jit=off -p fsync=off
}

# copy_suite SUITE: SUITE is regress or isolation. Sets `tests`, the names in its schedule.
copy_suite() {
  suite=$WORK/$1
  rm -rf "$suite"
  need as_user cp -r "$postgres_tests/$1" "$suite"
  read -rd '' -a tests < <(sed -n 's/^test: //p' "$suite"/*_schedule)
}
run_suite() { # run_suite PROGRAM ARGUMENT…
  (cd "$suite" && as_user env PGPASSWORD=x PGSSLMODE=require "$PG_BIN/../lib/pgxs/src/test/$1" \
    "--bindir=$PG_BIN" "--dlpath=$WORK/regress" --host=127.0.0.1 --port=6434 --user=boss \
    "${@:2}" >"$suite.log" 2>&1)
}
differences() { # in the form of postgres_differences.txt
  [ ! -e "$suite/regression.diffs" ] || awk '
    /^diff / { name = $NF; gsub(/.*\/|\.out$/, "", name); getline; getline; next }
    /^[-+]/ { print name, $0 }' "$suite/regression.diffs"
}
judge_suite() {
  grep -qE "(All|of) ${#tests[@]} tests (passed|failed)" "$suite.log" ||
    die "not all tests have run: $(tail "$suite.log")"
  need not grep 'test process' "$suite.log" # a client has failed
  ! differences | grep -vxFf "$here/postgres_differences.txt" >"$WORK/unexpected" ||
    die "unexpected differences: $(head -n 200 "$WORK/unexpected")"
  say "${#tests[@]} tests have their expected results"
}

# choose_tests FOLDER: each COUNTth test gets a switchover. The variable SEED shifts the choice.
choose_tests() {
  local name
  for name in "${tests[@]}"; do
    grep -qi "${changed_by_switchover[@]}" "$suite/$1/$name".* || echo "$name"
  done | awk -v count="$COUNT" -v seed="${SEED:-0}" '(NR + seed) % count == 0' >"$suite/chosen"
}
# with_switchovers PREPARATION MARKER PROGRAM ARGUMENT…: each chosen test waits in its middle for a
# switchover. The switchover gives up if the test has an open transaction, or state that can't move.
with_switchovers() {
  local name launcher switched=() refused=()
  while read -ru 4 name launcher; do
    "$1"
    if ctl switchover --force --no-terminate; then switched+=("$name")
    else refused+=("$name"); fi
    soon is_healthy
    kill -USR1 "$launcher"
  done 4< <(run_suite "${@:3}" "--launcher='$here/pause_client.py' '$2'" 3>&1)
  say "a switchover in: ${switched[*]}"
  say "no switchover was possible in: ${refused[*]}"
  judge_suite
  need test $((2 * ${#switched[@]})) -gt "$(wc -l <"$suite/chosen")"
}

step_postgres_regress() {
  admit_postgres_tests
  copy_suite regress
  run_suite regress/pg_regress --schedule=parallel_schedule --max-connections=4
  judge_suite
}
step_postgres_isolation() {
  admit_postgres_tests
  copy_suite isolation
  run_suite isolation/pg_isolation_regress --schedule=isolation_schedule
  judge_suite
}
step_postgres_regress_moved() {
  admit_postgres_tests
  copy_suite regress
  choose_tests sql
  with_switchovers : ';' regress/pg_regress "${tests[@]}"
}

# The tester knows its sessions by the process IDs of their logins, and asks the server which of
# them wait. So a wrapper of that function translates these IDs.
note_process_ids() {
  need "$PG_BIN/psql" -Xq -v ON_ERROR_STOP=1 -f "$here/process_ids.sql" \
    "$(conninfo "$LEADER") dbname=isolation_regression"
}
step_postgres_isolation_moved() {
  admit_postgres_tests
  copy_suite isolation
  choose_tests specs
  mapfile -t tests <"$suite/chosen" # each test stands alone
  with_switchovers note_process_ids 'starting permutation' isolation/pg_isolation_regress \
    "${tests[@]}"
}
