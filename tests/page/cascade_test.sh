#!/usr/bin/env bash
# cascade_test.sh BIN: the status page of seven nodes in a cascade, under load and then without a leader. The README has its screenshot.
set -uo pipefail
# shellcheck source=browser.sh
source "$(dirname "$0")/browser.sh"

# Prints each member's upstream as the page draws it.
links='[...document.querySelectorAll(".link")].map((link) => [link.closest("ul").previousSibling, link, link.nextSibling]
  .map((part) => (part.querySelector("h3") ?? part).textContent).join(" ")).join(", ")'
draws() { browser value "${links//$'\n'/}" && [ "$SAID" = "$1" ]; }

step "seven nodes"
cluster_create n1 n2 n3 n4 n5 n6 n7
for link in n4:n1 n5:n1 n6:n3 n7:n6; do configure "${link%:*}" "tags: {replicatefrom: ${link#*:}}"; done
node_start n1
need "n1 leads" soon leader_is n1
for node in n2 n3 n4 n5 n6 n7; do
  node_start "$node"
  need "$node streams" soon streams "$node"
done
need "switchover" ctl switchover --force --candidate n2
need "synchronous mode" ctl edit-config --force -q -s synchronous_mode=on
browser_start
open_page n3
expect h1 '^Writes work on n2\. A failover could go to n[13]\. Nothing waits'
cascade() { say "n2 $1 n1, n1 async n4, n1 async n5, n2 $2 n3, n3 async n6, n6 async n7"; }
draws_cascade() { draws "$(cascade sync async)" || draws "$(cascade async sync)"; }
need "the page draws the cascade" soon draws_cascade

step "lag"
need "n5 stops its replay" sql n5 'select pg_wal_replay_pause()' >/dev/null
write_until_lag() { sql n2 'insert into filler select generate_series(1, 3000)' && shows .member 'n5 replica streaming, replay is paused [0-9.:]+ Lag [4-9]\.[0-9] MB'; }
need "a table" sql n2 'create table filler (id int)'
need "the page shows the lag" soon write_until_lag
need "n5 continues" sql n5 'select pg_wal_replay_resume()' >/dev/null
expect .member 'n5 replica streaming [0-9.:]+ Lag 0 B [^C]* peak [4-9]\.[0-9] MB'
look cascade

step "no leader"
lose n3
lose n2
lose n1
open_page n4
expect h1 '^Writes have stopped because no node leads\. No member can take over by itself'
expect '.verdict ul' '^n1, n2 and n3 do not answer.* n[4-7] .at least as new as n., n. and n..: [^:]*:[^:]*: spiloctl failover --candidate n.$'
look no-leader
exit "$failed"
