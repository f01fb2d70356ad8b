"""The caller of the Python package; interfaces.py describes its lines."""
import json
import os
import sys
from collections.abc import Iterable

import spilo


def answer(client: spilo.Client, verb: str, argument: str) -> Iterable[str]:
    match verb:
        case "list":
            return (one.name for one in client.state().members)
        case "show-config":
            return dict(client.config()["postgresql"]["parameters"])
        case "history":
            return (one.reason for one in client.history())
        case "events":
            return (one.reason or "" for one in client.events())
        case "sessions":
            return (one.application or "" for one in client.sessions().sessions)
        case "version":
            client.versions()
        case "why":
            client.why()
        case "doctor":
            client.doctor()
        case "edit-config":
            client.patch_config(json.loads(argument))
        case "pause":
            client.pause()
            client.resume()
        case "restart":
            client.restart(argument)
        case "switchover":
            client.switchover(argument)
        case "reinit":
            client.reinit(argument, force=True)
        case "lock":
            with spilo.Election(sys.argv[1], argument, str(os.getpid())) as election:
                election.start()
                election.wait_for_lock(timeout=180)
        case "watch":
            for change in client.watch():
                assert change.state, change.error
                print(" ".join(one.state for one in change.state.members), flush=True)
        case _:
            sys.exit(f"unknown verb {verb}")
    return ()


with spilo.Client.from_file(sys.argv[1]) as opened:
    print(flush=True)
    for line in sys.stdin:
        print(" ".join(answer(opened, *line.split())), flush=True)
