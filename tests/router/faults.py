"""Random crashes of the primary, for random_crashes.py and replays.py."""
import os
import random
import signal
import sys
import time
from typing import Callable

from crashes import superuser
from protocol_client import Client
from session_states import outcome
from sessions import do

# The functions of crashes.sh with their weights, and whether the node must boot afterwards.
FAULTS = {
    "lose_machine": (5, True),
    "kill_node": (5, True),
    "kill_postmaster": (3, False),
    "kill_checkpointer": (3, False),
    "freeze_node": (1, True),
}


def crash_successor(standbys: dict[str, Client], chance: random.Random) -> str:
    """Strikes while the routers ask for their verdicts. Returns any node that must boot."""
    delay, whole_node = chance.uniform(0, 0.3), chance.random() < 0.5
    pids = {node: int(client.ask("SELECT pg_backend_pid()")) for node, client in standbys.items()}
    deadline = time.time() + 100
    while time.time() < deadline:
        for node, client in standbys.items():
            if outcome(lambda: client.ask("SELECT pg_is_in_recovery()")) == "f":
                time.sleep(delay)
                if not whole_node:
                    os.kill(pids[node], signal.SIGKILL)
                    return ""
                do(f"kill_node {node}")
                return node
        time.sleep(0.005)
    sys.exit("no standby is promoted")


def strike(
    chance: random.Random,
    begin_work: Callable[[str], object],
    end_work: Callable[[], object],
    only: str = "",
) -> str:
    """`begin_work` gets the fault's name. Returns what has happened, when all nodes stream again."""
    (fault,) = [only] if only else chance.choices(list(FAULTS), [it[0] for it in FAULTS.values()])
    boots = FAULTS[fault][1]
    twice = boots and not only and chance.random() < 0.2
    in_place = not boots and chance.random() < 0.5
    do(f"configure -s primary_start_timeout={300 * in_place}")
    leader = "n" + do("leader_host")[-1]
    others = {"n1", "n2", "n3"} - {leader} if twice else set()
    standbys = {node: superuser(f"10.77.0.1{node[1]}") for node in others}

    begin_work(fault)
    time.sleep(chance.uniform(0, 0.05))
    do(f"{fault} {leader}")
    down = [leader] * boots + [crash_successor(standbys, chance) if twice else ""]
    # One node alone commits nothing.
    for node in filter(None, down if twice else []):
        do(f"boot {node}")
    end_work()
    if boots and not twice:
        do(f"boot {leader}")
    for client in standbys.values():
        client.close()
    do("soon is_healthy")
    return fault + " twice" * twice + " in place" * in_place
