#!/usr/bin/python3
"""holds.py PART COUNT: checks that a hold breaks no work. It is run as sessions.py is."""
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from protocol_client import Client, query
from session_states import expect, outcome
from sessions import connect, do, prepared, soon

START = "SELECT pg_postmaster_start_time()"


def stalled_work() -> None:
    """Transactions wait for requests that the hold keeps back, also those of another router."""
    listener, outer = prepared(["LISTEN news"]), prepared(["BEGIN"])
    old = listener.ask(START)
    do("start_switchover --no-terminate")
    inner = connect(2)
    expect([inner.ask(START) for _ in range(3)], [old] * 3)
    expect(outer.ask("COMMIT"), "")
    expect(outer.ask(START) == old, False, "the next transaction is held")
    do("await_switchover")

    # A pool gives the next transaction to another connection.
    outer.ask("BEGIN")
    old = outer.ask(START)
    do("start_switchover --no-terminate")
    expect((inner.ask(START), outer.ask("COMMIT")), (old, ""))
    if listener.ask("BEGIN; " + START) == old:
        expect(outer.ask(START), old)
    expect(listener.ask("COMMIT"), "")
    do("await_switchover")

    stop, turns = threading.Event(), threading.Semaphore(0)

    def take_turns(client: Client) -> None:
        while not stop.is_set():
            client.ask("SELECT pg_advisory_lock(7)")
            stop.wait(0.02)
            expect(client.ask("SELECT pg_advisory_unlock(7)"), "t")
            turns.release()

    workers = [connect(router) for router in (1, 1, 2, 2)]
    with ThreadPoolExecutor(len(workers)) as pool:
        results = pool.map(take_turns, workers)
        try:
            expect(all(turns.acquire(timeout=100) for _ in workers), True)
            said = do("says_of_switchover --no-terminate")
        finally:
            stop.set()
        list(results)
    expect("Successfully switched" in said, True, said)
    for client in workers + [listener, outer, inner]:
        expect(client.ask("SELECT 1"), "1")
        client.close()


def slow_restores() -> None:
    """Sessions with slow logins lose their places neither to a router nor to new clients."""

    def slow(request: str) -> Client:
        return prepared([request], options="-c post_auth_delay=1")

    with ThreadPoolExecutor(100) as pool:
        sessions = list(pool.map(slow, ["LISTEN news"] * 9 + ["SELECT 1"] * 17))
        blocker = prepared(["BEGIN"])
        do("start_switchover")
        blocker.send(query("COMMIT"))
        # Together they exceed max_connections, and they arrive while the restores take seconds.
        logins = [pool.submit(connect, 1 + number % 2) for number in range(80)]
        do("await_switchover")
        for client in sessions:
            expect(outcome(lambda: client.ask("SELECT 1")), "1")
    for client in sessions + [blocker] + [it.result() for it in logins if not it.exception()]:
        client.close()
    soon(lambda: do("backends true"), 0)


def stale_logins() -> None:
    """A switchover names the sessions that can't log in again, and --no-terminate spares them."""
    changes = {"salted": "PASSWORD 'x'", "disabled": "NOLOGIN", "limited": "CONNECTION LIMIT 1"}
    clients = []
    for role, change in changes.items():
        # A listed role gets the same lookup as an unknown one, so its new password works at once.
        do(f"as_superuser CREATE ROLE {role} LOGIN PASSWORD 'earlier'")
        expect(outcome(lambda: connect(user="unknown"))[:5], "28P01")
        do(f"as_superuser ALTER ROLE {role} PASSWORD 'x'")
        clients.append(connect(user=role, password="x"))
        do(f"as_superuser ALTER ROLE {role} {change}")

    for command in "says_before_switchover", "says_of_switchover --no-terminate":
        said = do(command)
        named = [role for role in changes if f'user "{role}"' in said]
        expect((named, "can't log in again" in said), (["salted", "disabled"], True), said)
    for client in clients:
        expect(client.ask("SELECT 1"), "1")
        client.close()


if __name__ == "__main__":
    globals()[sys.argv[1]]()
    print("passed")
