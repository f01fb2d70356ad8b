#!/usr/bin/python3 -B
"""idle_cost.py SECONDS 'SIDE ROLE AGENT,GUARD POSTMASTER'...: measures for idle_cost.sh."""
import sys
import time
from collections import defaultdict
from contextlib import suppress
from os import sysconf
from pathlib import Path


def cpu_seconds(pid: int) -> float:
    """Returns the CPU time of a process, with its ended threads and its reaped children."""
    clock = ~pid << 3 | 2  # as clock_getcpuclockid(), which Python lacks
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return time.clock_gettime(clock) + (int(fields[13]) + int(fields[14])) / sysconf("SC_CLK_TCK")


def server_seconds(postmaster: int) -> float:
    total = 0.0
    for child in Path(f"/proc/{postmaster}/task/{postmaster}/children").read_text().split():
        with suppress(OSError):  # the postmaster has reaped the child, and has its time now
            total += cpu_seconds(int(child))
    return total + cpu_seconds(postmaster)


def sample(nodes: list[list[str]]) -> list[tuple[float, float]]:
    return [
        (sum(cpu_seconds(int(pid)) for pid in own.split(",") if pid), server_seconds(int(server)))
        for _, _, own, server in nodes
    ]


def main() -> None:
    window = float(sys.argv[1])
    nodes = [argument.split() for argument in sys.argv[2:]]
    before = sample(nodes)
    time.sleep(window)

    totals: dict[str, float] = defaultdict(float)
    print("CPU time in ms a minute   agent and guard  server")
    for (side, role, _, _), first, last in zip(nodes, before, sample(nodes)):
        agent, server = ((end - begin) * 60_000 / window for begin, end in zip(first, last))
        totals[side] += agent + server
        print(f"{side + ' ' + role:25} {agent:15.0f} {server:7.0f}")
    print(f"libspilo / Patroni: {totals['libspilo'] / totals['Patroni']:.2f}")


main()
