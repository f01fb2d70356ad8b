# Sourced by tests/run.sh after journal.sh: draws tests with the label `soak`, with fresh seeds.

# soak BUILD_DIR SECONDS [ARGUMENT…]: starts no further test after that time. Each test has its turn
# before one is repeated. The tests run one at a time, so that a repetition has the same conditions.
# The arguments of ctest narrow the choice. Returns 1 if a test has failed.
soak() {
  local build=$1 end=$((SECONDS + $2)) commit turns=() name seed result log
  local -A tally=([passed]=0 [failed]=0 [skipped]=0) skipped=()
  commit=$(git -c safe.directory="$PWD" describe --always --dirty --exclude '*' 2>/dev/null) ||
    commit=unknown
  mkdir -p "$build/soak"
  local JOURNAL=$build/soak/journal
  while :; do
    [ ${#turns[@]} != 0 ] || mapfile -t turns < <(list_tests "$build" -L '^soak$' "${@:3}" | shuf)
    [ ${#turns[@]} != 0 ] || { echo "no test of the soak is selected" >&2 && return 1; }
    name=${turns[0]} turns=("${turns[@]:1}") seed=$((SRANDOM % 1000000000 + 1))
    log=$build/soak/$name.$seed.log

    echo "$name starts with the seed $seed"
    echo "$commit" >"$JOURNAL"
    result=passed
    SEED=$seed journal_run "$build" -R "^$name\$" >"$log" 2>&1 || result=failed
    journal_summary --strict >>"$log" || result=failed
    [ $result = failed ] || ! grep -q '^Skipped: ' "$log" || result=skipped
    tally[$result]=$((tally[$result] + 1))
    echo "commit $commit, seed $seed, $name: $result" | tee -a "$build/soak/results.txt"
    if [ $result = failed ]; then
      echo "  Its output is in $log. To repeat it: SEED=$seed tests/run.sh --only '^$name\$'"
    else
      sed -nE 's/^[^ ]+ (is skipped|has skipped a part): /  &/p' "$log"
      rm "$log"
    fi
    [ $result != skipped ] || skipped[$name]=1
    [ $SECONDS -lt $end ] || break
  done
  echo "${tally[passed]} passed, ${tally[failed]} failed, ${tally[skipped]} skipped"
  [ ${#skipped[@]} = 0 ] || echo "Skipped: $(printf '%s\n' "${!skipped[@]}" | sort | xargs)."
  [ "${tally[failed]}" = 0 ]
}
