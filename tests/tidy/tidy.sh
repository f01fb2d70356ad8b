#!/usr/bin/env bash
# tidy.sh SOURCE_DIR: checks the coding rules that a compiler can't check, so that reviews need not discuss them.
set -u
cd "$1" || exit 2
bad=0
# rule "what it says" PATTERN FILE…: reports each line of these files that matches PATTERN.
rule() {
  local says=$1 pattern=$2
  shift 2
  [ $# -gt 0 ] || return 0
  local hits
  hits=$(grep -nE -- "$pattern" "$@" /dev/null)
  [ -z "$hits" ] && return 0
  printf '%s\n%s\n\n' "$says:" "$hits"
  bad=1
}
mapfile -t pure < <(find libspilo -path '*/core/*.?pp' -o -path '*/model/*.?pp' -o -path '*/ha/*.?pp')
mapfile -t ports < <(find libspilo -path '*/ports/*.hpp')
mapfile -t runtime < <(find libspilo -path '*/runtime/*.?pp')
mapfile -t products < <(find libspilo backends cli examples -name '*.?pp' -not -path '*/testing/*')
mapfile -t installed < <(find libspilo backends cli -name '*.?pp' -not -path '*/testing/*')
mapfile -t core < <(find libspilo -name '*.?pp')
mapfile -t public < <(find libspilo/include -name '*.hpp')
mapfile -t library < <(find libspilo backends -name '*.?pp')
mapfile -t pages < <(find README.md libspilo backends cli examples tests -name '*.md')
mapfile -t all < <(find libspilo backends cli examples tests -name '*.?pp')
mapfile -t in_c < <(find libspilo/include libspilo/module examples/embedding tests/front tests/released -name '*.[ch]')

rule "the pure layers touch no Asio, thread, clock, chance, file or environment" \
  'boost/asio|<thread>|<random>|<fstream>|<filesystem>|steady_clock|system_clock|[^_a-z]getenv\(' "${pure[@]}"
rule "ports include nothing of Asio but awaitable, any_io_executor and any_completion_handler" \
  'include <boost/asio/(awaitable_|[b-z]|any_[a-bd-h])' "${ports[@]}"
rule "runtime names no adapter, no hands, no REST, no network" \
  'include "(spilo/)?(etcd|sqlite|zookeeper|consul|kubernetes|pg|rest|net|config|testing)/' "${runtime[@]}"
mapfile -t below_control < <(find libspilo backends -name '*.?pp' -not -path '*/control/*' -not -path '*/front/*' -not -path '*/status_page/*')
rule "only the front door, the status page and spiloctl use control" 'include "control/' "${below_control[@]}"
rule "the pure layers include only each other" \
  'include "(spilo/)?(config|front|guard|net|node|os|pg|ports|rest|runtime)/' "${pure[@]}"
mapfile -t ha < <(find libspilo/src/ha -name '*.?pp')
above=none
for folder in rules duties sync act writers data lease server site store base; do
  rule "ha/$folder uses only the folders below it" "include \"(ha/)?($above)/|^[^/]*\b($above)::" libspilo/src/ha/"$folder"/*
  above+="|$folder"
done
rule "each folder of ha writes only through its own \`owned\`" '::owned\b' "${ha[@]}"
mapfile -t beside_gate < <(find libspilo/src/ha -mindepth 2 -name '*.?pp' -not -path '*/act/*')
rule "only ha/act requests or releases the lock" '\b(Acquire|Release)Lock( \w+)?[{(;]' "${beside_gate[@]}"
rule "runtime knows the machine only through ports" 'include "os/' "${runtime[@]}"
rule "a private header is included by its path below libspilo/src" 'include "\.\./(.*libspilo/src/)' "${all[@]}"
# The private headers that the products and spiloctl may include. Prefer an installed header to a further entry.
allowed=(
  config/{added_store,archiving,client_certificate,edit,installed_postgres,node_options}
  config/{rotation_label,sample,sources,store_settings,yaml,yaml_text}
  control/administer/{config_race,maintenance,major_upgrade,patch_config,refused_settings,removal}
  control/base/{as_failure,caller,cluster,command_record,known_cluster}
  control/base/{member_request,member_word,settings,silent_caller,stop}
  control/handover/{fit_candidate,handover,handover_checks,lost_rows,withdraw}
  control/inspect/{activity,doctor,overview,versions,why} control/lock/locked_command
  control/members/{next_logins,reinit,reload,remove_member,restart,spared_work} control/plan/planner
  control/rolling/rolling_restart control/site/site_change control/wait/wait
  core/{assert,base64,code_point,comma_list,numbers,trimmed}
  front/environment guard/end_server ha/machine
  model/{civil_time,cluster_view,codec,dynamic_config,etcd_version,fitness}
  model/{leaderless,plan_json,postgresql_section,recovery_parameters,replication_defaults,reported_decisions}
  model/{session_timeouts,shared_parameters,shell_word,spelling,upgrade,verification,written_values,zone_name,zones}
  net/http node/systemd
  os/{distribution,file_descriptor,host_programs,keeper,pidfd,read_file,replace_file,spawn}
  pg/base/{command,connection,files,scram,versions} pg/datadir/{cluster_memory,control_file,data_directory,linked_places,places}
  pg/server/{local_session,postmaster} pg/settings/{configuration,settings}
  runtime/status_board
)
mapfile -t programs < <(find cli examples -name '*.?pp')
private=$(find libspilo/src -mindepth 2 -name '*.hpp' -printf '%P\n' | grep -vxFf <(printf '%s.hpp\n' "${allowed[@]}") |
  sed 's,^pg/,(pg/)?,' | paste -sd '|')
rule "the products and spiloctl include only the private headers that tidy.sh allows" "include \"($private)\"" "${programs[@]}"
for header in "${allowed[@]}"; do
  grep -qF "include \"$header.hpp\"" "${programs[@]}" && continue
  printf 'tidy.sh allows only private headers that are in use, but no product includes %s.hpp\n\n' "$header"
  bad=1
done
rule "the library includes nothing of spiloctl" 'include "cli/' "${library[@]}"
rule "the library includes no adapter" 'include "(etcd|sqlite|zookeeper|consul|kubernetes)/' "${core[@]}"
rule "no product includes the test doubles" 'include "(spilo/testing/sim_|testing/(world|checkers)/)' "${installed[@]}"
rule "no public header shows Beast, Boost.JSON, libpq, SQLite, yaml-cpp, OpenSSL or ZooKeeper" \
  'include <(boost/(beast|json)|libpq|sqlite3|yaml-cpp|openssl|zookeeper)' "${public[@]}"
rule "an installed header includes no private one" '#include "([^s]|s[^p])' "${public[@]}"
rule "the headers of the front door include only each other and the standard library" \
  '#include (<[^>]*[./]|"spilo/(config|core|node|ports|runtime)/|"spilo/open_store)' libspilo/include/spilo/{agent,client,election,expected,version}.hpp
rule "the introductory examples use only the front door" \
  'include ("|<boost/|<spilo/([a-z]+/|open_store))' examples/embedding/{.,lock_demo,watch_leader}/*.cpp
rule "coroutines are not spawned detached: their exceptions would vanish" 'asio::detached|[( ,]detached\)' "${products[@]}"
rule "no product sleeps" 'sleep_for|this_thread|[^_a-z]u?sleep\(' "${products[@]}"
rule "no co_await is a branch of a conditional expression (g++ may not skip it)" '( \?| :) [!(]*co_await' "${all[@]}"
unskipped=$(grep -lPzo '\b(while \(|co_return )[^;\n]*(&&|\|\|)\s+[!(]*co_await|(&&|\|\|)\s+[!(]*co_await [\w.:>-]+(\((?:[^()]++|(?4))*\))\)*\s(&&|\|\|)' "${all[@]}")
if [ -n "$unskipped" ]; then
  printf 'co_await after && or || is the last operand of an `if` or an assignment (g++ does not skip it elsewhere):\n%s\n\n' "$unskipped"
  bad=1
fi
mapfile -t scripts < <(find cmake examples libspilo tests -name '*.sh')
broken_pipe=$(grep -lPzo '[^|]\|\s+grep -\w*q' "${scripts[@]}")
if [ -n "$broken_pipe" ]; then
  printf 'after a pipe, use `grep >/dev/null` (`grep -q` ends early, and with pipefail the broken pipe is a failure):\n%s\n\n' "$broken_pipe"
  bad=1
fi
rule "comments name their subject: a replica, the old primary, the operator" \
  '//(.*[^`])?\b([Nn]obody|[Ss]omebody|[Ee]verybody|[Aa]nybody|[Ww]hoever)\b|//(.*[.:])? Who [a-z]|//.*\bheirs?\b' "${all[@]}"
rule "pages name their subject" '\b([Nn]obody|[Ss]omebody|[Ee]verybody|[Aa]nybody|[Ww]hoever)\b' "${pages[@]}"
tests/tidy/links.py "${pages[@]}" || bad=1
tests/tidy/pg_structure.py . || bad=1
for header in "${public[@]}" libspilo/include/spilo/*.h; do
  grep -qF "| \`${header#libspilo/include/}\` |" libspilo/include/spilo/README.md && continue
  printf 'libspilo/include/spilo/README.md has a row for each installed header, but none for %s\n\n' "$header"
  bad=1
done
for folder in tests/*/; do
  grep -qF "| \`$(basename "$folder")\` |" tests/README.md && continue
  printf 'tests/README.md has a row for each folder, but none for %s\n\n' "$folder"
  bad=1
done
for program in examples/embedding/*.cpp; do
  [[ $(<libspilo/embedding.md) == *$'```cpp\n'"$(<"$program")"$'\n```'* ]] && continue
  printf 'libspilo/embedding.md shows %s unchanged\n\n' "$program"
  bad=1
done
rule "nothing is left for later" '\b(TODO|FIXME|XXX)\b' "${all[@]}"

# Each version of clang-format breaks lines in its own way, so only one version can check the format.
if ! command -v clang-format-22 >/dev/null; then
  printf 'the format check needs clang-format-22: install the package of that name\n\n'
  bad=1
elif ! unformatted=$(printf '%s\n' "${all[@]}" "${in_c[@]}" | xargs -P "$(nproc)" -n 30 clang-format-22 --dry-run -Werror 2>&1); then
  printf 'not as .clang-format says; `clang-format-22 -i` on these mends it:\n%s\n\n' \
    "$(grep -oE '^[^:]+:[0-9]+' <<<"$unformatted" | sort -u | head -50)"
  bad=1
fi

beast=$(grep -lE 'include <boost/beast' "${all[@]}")
expected=$(printf '%s\n' "$beast" | grep -cvE '^(libspilo/src/(net|rest)/)')
if [ -n "$beast" ] && [ "$expected" -ne 0 ]; then
  printf 'Beast is included outside of net/ and rest/:\n%s\n\n' "$beast"
  bad=1
fi
[ "$bad" = 0 ] && echo "tidy: ${#all[@]} files keep the rules of the house"
exit "$bad"
