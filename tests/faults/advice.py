"""An operator who does what the nodes ask for in their status."""
from typing import Any

from cluster import Cluster

NAME_ONE = "this server is a replica. A running primary"  # no member may promote itself in a store without data
EMPTY = "its data directory is empty"  # after a restore of the store, that volume may only be late


def follow(cluster: Cluster) -> bool:
    """Does what the nodes ask for; false if they ask for nothing."""
    status = cluster.status()
    said = [str(one.get("spilo", {}).get("summary")) for one in status.values()]
    if not all(NAME_ONE in one for one in said) and not any(EMPTY in one for one in said):
        return False
    best = max(status, key=lambda name: position(status[name]))
    code, text = cluster.ctl("failover", "--candidate", best, "--force")
    cluster.journal.say(f"the nodes ask for a manual failover: to {best}, {code}")
    return code == 0


def position(status: dict[str, Any]) -> tuple[int, int]:
    """How far a replica's log goes."""
    received = status.get("xlog", {}).get("received_location")
    return int(status.get("timeline") or 0), int(received or 0)
