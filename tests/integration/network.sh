# Sourced by scenario.sh if NETWORK is set. Each node then has its own host: a network namespace that is connected to a bridge. The store and the
# client have addresses on the bridge. This needs root, so the script restarts itself with sudo if necessary. No packet leaves the namespaces.
if [ -z "${NETWORK_NAME:-}" ]; then
  # The bridge is in a namespace, too, so that the network of this machine never sees these packets.
  NETWORK_NAME=spilo-$$
  become_root=()
  [ "$(id -u)" = 0 ] || become_root=(sudo)
  "${become_root[@]}" ip netns add "$NETWORK_NAME" || die "network namespaces need root or sudo"
  exec "${become_root[@]}" ip netns exec "$NETWORK_NAME" env "NETWORK_NAME=$NETWORK_NAME" "NETWORK=$NETWORK" "MEMBERS=${MEMBERS:-}" \
    "RESULTS=${RESULTS:-}" "ROUNDS=${ROUNDS:-}" "TTL=$TTL" "PATH=$PATH" "CI=${CI:-}" "TMPDIR=${TMPDIR:-/tmp}" ${SEED:+"SEED=$SEED"} \
    "$0" "$BIN" "$STORE" "$@"
fi
NETWORK_OF_NODES=10.77.0.0/24
MEMBER_HOST=10.77.0.2
CLIENT_HOST=10.77.0.1

network_up() {
  # The bridge gets a hardware address, because it would otherwise change its address when a node is added or removed.
  ip link set lo up &&
    ip link add bridge address 02:00:0a:4d:00:01 type bridge && ip addr add "$CLIENT_HOST/24" dev bridge && ip addr add "$MEMBER_HOST/24" dev bridge &&
    ip link set bridge up
}
network_down() {
  local file # the cluster's list of nodes may be gone, so look for their namespaces
  for file in /run/netns/"$NETWORK_NAME"-*; do ip netns del "${file##*/}" 2>/dev/null; done
  ip netns del "$NETWORK_NAME"
}
namespace_of() { echo "$NETWORK_NAME-$1"; }
node_host() { echo "10.77.0.1${1#n}"; }
node_host_up() {
  local name
  name=$(namespace_of "$1")
  ip netns add "$name" && ip link add "to-$1" type veth peer name eth0 netns "$name" && ip link set "to-$1" master bridge up &&
    ip -n "$name" link set lo up && ip -n "$name" addr add "$(node_host "$1")/24" dev eth0 && ip -n "$name" link set eth0 up
  [ -n "${MEMBERS:-}" ] || forward_store "$name"
}
# A store of examples/stores listens on 127.0.0.1 of the bridge's namespace. A node's connections to that address go there through MEMBER_HOST.
forward_store() { # forward_store NAMESPACE
  local to_store=(-p tcp --dport "$STORE_PORT") loopback=(tee /proc/sys/net/ipv4/conf/all/route_localnet)
  "${loopback[@]}" <<<1 >/dev/null && ip netns exec "$1" "${loopback[@]}" <<<1 >/dev/null &&
    ip netns exec "$1" iptables -w -t nat -A OUTPUT "${to_store[@]}" -d 127.0.0.1 -j DNAT --to-destination "$MEMBER_HOST" &&
    ip netns exec "$1" iptables -w -t nat -A POSTROUTING "${to_store[@]}" -j MASQUERADE &&
    iptables -w -t nat -A PREROUTING "${to_store[@]}" -d "$MEMBER_HOST" -j DNAT --to-destination 127.0.0.1
}
on_node_host() { # enters the namespace, then changes the user
  local node=$1
  shift
  exec ip netns exec "$(namespace_of "$node")" "${as_postgres[@]}" "$@"
}
# Drops all packets between a node and the given addresses, in both directions, as if a cable was cut.
cut() { # cut NODE ADDRESS…
  local name address
  name=$(namespace_of "$1")
  shift
  for address in "$@"; do
    ip netns exec "$name" iptables -w -A INPUT -s "$address" -j DROP && ip netns exec "$name" iptables -w -A OUTPUT -d "$address" -j DROP
  done
}
# A firewall before the node answers packets for its PostgreSQL and its agent with a reset, as if both had ended.
refuse() { # refuse NODE ADDRESS[,ADDRESS…] [MATCH…]: MATCH selects among the packets from these addresses, in the words of iptables
  ip netns exec "$(namespace_of "$1")" iptables -w -A INPUT -s "$2" -p tcp -m multiport --dports "${REST_PORT[$1]},${PG_PORT[$1]}" "${@:3}" \
    -j REJECT --reject-with tcp-reset
}
mend() { ip netns exec "$(namespace_of "$1")" iptables -w -F; } # mend NODE

network_up || die "the namespace $NETWORK_NAME has no network"
