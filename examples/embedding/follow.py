#!/usr/bin/python3
"""follow.py NODE_FILE: prints the leader's address whenever it changes.

Each line of the input asks for a switchover to the member that it names.
"""
import sys
import threading

import spilo


def describe(change: spilo.Change) -> str:
    if change.state is None:
        return f"unknown: {change.error}"
    if leader := change.state.leader:
        return f"{leader.name} leads at {leader.host}:{leader.port}"
    return "no leader"


def show(watch: spilo.Watch) -> None:
    shown = ""
    for line in map(describe, watch):
        if line != shown:
            print(line, flush=True)
        shown = line


def follow(file: str) -> None:
    with spilo.Client.from_file(file) as client, client.watch() as watch:
        threading.Thread(target=show, args=[watch]).start()  # it ends with the watch
        for line in sys.stdin:
            if candidate := line.strip():
                client.switchover(candidate, timeout=60)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    try:
        follow(sys.argv[1])
    except spilo.Error as error:
        sys.exit(str(error))
