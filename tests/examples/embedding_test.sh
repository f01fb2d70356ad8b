#!/usr/bin/env bash
# embedding_test.sh BIN LIBRARY_DIR: runs the programs of examples/embedding, and the cases of cli/client_stores.cpp and front/c_test.c that need
# a cluster. They share two nodes with PostgreSQL and etcd.
set -uo pipefail
BIN=$1 STORE=etcd TTL=30 RETRY_TIMEOUT=10
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
SCENARIO=embedding
last_line_is() { [ "$(tail -n 1 "$WORK/$1")" = "$2" ]; }

cluster_create n1 n2
node_start n1
need "n1 leads" soon leader_is n1
(become setsid "$BIN/embed_agent" "$WORK/n2.yml" >"$WORK/roles" 2>>"$WORK/n2.log" </dev/null) &
SPILOD["n2"]=$!
disown $!
need "n2 streams under the supervisor" soon replicas_stream

lists_members() { [[ $("$BIN/embed_members" "$WORK/n1.yml") == "n1 127.0.0.1:${PG_PORT[n1]} leads"$'\n'"n2 127.0.0.1:${PG_PORT[n2]} streaming"* ]]; }
need "the tool in C lists the members" soon lists_members

printed=$("$BIN/embed_client" "$WORK/n1.yml")
need "the client shows the members and switches over" test "$printed" = $'n1 running\nn2 streaming\nn2 leads'
need "n2 accepts writes at once" sql n2 "create table precious ()"
need "n1 streams" soon replicas_stream
check "the supervisor has seen its promotion" soon last_line_is roles primary
check "and no other change" test "$(xargs <"$WORK/roles")" = "replica primary"

check "all calls of Client work" env NODE_FILE="$WORK/n1.yml" "$BIN/client_stores" --no-skip --test-case='a client operates a real cluster'
need "n2 leads again" soon leader_is n2
need "n1 streams" soon replicas_stream

follow() { LD_LIBRARY_PATH=$2 PYTHONPATH=$here/../../libspilo/python PYTHONDONTWRITEBYTECODE=1 "$here/../../examples/embedding/follow.py" "$1"; }
requests() { soon last_line_is followed "n2 leads at 127.0.0.1:${PG_PORT[n2]}" && echo n1 && soon last_line_is followed "n1 leads at 127.0.0.1:${PG_PORT[n1]}"; }
follows() { requests | follow "$WORK/n1.yml" "$1" >>"$WORK/followed"; }
: >"$WORK/followed"
need "the script follows the leader and switches over" follows "$2"
check "the script names a wrong member" grep -q "no member 'n9'" <(follow "$WORK/n1.yml" "$2" <<<n9 2>&1)

node_kill n2 TERM
need "the supervisor ends at SIGTERM" node_gone n2
check "its last role is none" last_line_is roles none
check "an agent and a client in C work" as_user "$BIN/c_tests" "$WORK/n2.yml" 2>>"$WORK/n2.log"
check "n1 leads in the end" soon leader_is n1
exit $failed
