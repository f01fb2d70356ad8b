#!/usr/bin/python3
"""Loads the routers until SIGTERM, and then judges what their clients have seen. The variables of libpq name the role."""
import argparse
import itertools
import os
import pathlib
import signal
import sys
import threading
import time

import psycopg2  # type: ignore[import]

# Slow clients arrive in the middle of an event, and at the moment of the resume. The last client is idle during the whole event.
THINK_SECONDS = [0.02, 0.03, 0.05, 0.1, 0.2, 0.4, 0.8, 1.6, 3600]
PATIENCE = 90
ending = threading.Event()
numbers = itertools.count(time.time_ns())


class Client(threading.Thread):
    """Runs transactions until one that began after `ending` has succeeded. `kind` is write, read or direct."""

    def __init__(self, kind: str, address: str, think: float) -> None:
        super().__init__(daemon=True)
        self.kind, self.address, self.think = kind, address, think
        self.has_session = address.endswith(("6434", "6435"))
        self.wrong = False
        self.commits: dict[int, float] = {}
        self.errors: list[tuple[float, str]] = []  # with the start of the transaction
        self.longest = 0.0
        self.began = 0.0
        self.ready = threading.Event()
        self.start()

    def run(self) -> None:
        while True:
            try:
                return self.use_connection()
            except psycopg2.Error as error:
                self.errors.append((self.began, " ".join(f"{error.pgcode} {error}".split())))
                time.sleep(0.03)

    def use_connection(self) -> None:
        self.began = time.time()
        connection = psycopg2.connect(self.address)
        cursor = connection.cursor()
        if self.has_session:
            cursor.execute("SET app.think = %s", [str(self.think)])
            cursor.execute("PREPARE think AS SELECT 1")
        while True:
            last, number = ending.is_set(), next(numbers)
            if self.has_session:
                cursor.execute("EXECUTE think; SHOW app.think")
                self.wrong |= cursor.fetchone()[0] != str(self.think)
            cursor.execute("SELECT pg_is_in_recovery()")
            writes = self.kind == "write" or (self.kind == "direct" and not cursor.fetchone()[0])
            if writes:
                cursor.execute("INSERT INTO ledger VALUES (%s)", [number])
            connection.commit()

            if writes:
                self.commits[number] = time.time()
            if self.ready.is_set():
                self.longest = max(self.longest, time.time() - self.began)
            self.ready.set()
            if last:
                return
            ending.wait(self.think)
            self.began = time.time()


def lost_rows(writers: list[Client], first: float, last: float) -> int:
    """Counts the missing rows among those that were committed between these times."""
    cursor = psycopg2.connect(writers[0].address).cursor()
    cursor.execute(
        "SELECT unnest(%s::bigint[]) EXCEPT TABLE ledger",
        [[row for one in writers for row, at in list(one.commits.items()) if first <= at < last]],
    )
    return int(cursor.rowcount)


def judge(
    options: argparse.Namespace, writers: list[Client], readers: list[Client], direct: list[Client]
) -> list[str]:
    if hanging := [
        f"a client of {client.address} hangs; {client.errors[-1:]}"
        for client in writers + readers
        if client.is_alive()
    ]:
        return hanging

    times = sorted(at for client in direct for at in list(client.commits.values()))
    outage = max((b - a for a, b in zip(times, times[1:])), default=0)
    longest = max(client.longest for client in writers)
    rolled_back = options.given_up.exists()
    named, began, ended = map(float, options.given_up.read_text().split() if rolled_back else "000")
    lost = lost_rows(writers, 0, named) + lost_rows(writers, ended, float("inf"))
    print(
        f"{options.title}: errors {sum(len(client.errors) for client in writers)} (reads {sum(len(client.errors) for client in readers)}), "
        f"longest wait {longest:.2f} s, direct outage {outage:.2f} s, lost {lost} of {sum(len(client.commits) for client in writers)} rows"
    )

    noticed = float(options.noticed.read_text())
    # A session may have made or seen the commits that a rollback gives up.
    may_close = writers + readers if rolled_back or options.sessions_end else []

    def is_excused(client: Client, began: float, text: str) -> bool:
        if not client.has_session:
            return began <= noticed
        return client in may_close or (noticed > 0 and text.startswith("40001"))

    problems = [
        f"{client.address}, at {began:.3f}: {text}"
        for client in writers + readers
        for began, text in client.errors
        if not is_excused(client, began, text)
    ]
    if any(client.wrong for client in writers + readers):
        problems.append("a session has lost its state")
    if rolled_back and any(one.has_session and not one.errors for one in writers):
        problems.append("a session has gone on without the commits that the rollback has given up")
    if lost:
        problems.append("acknowledged rows are lost")
    given_up = sum(named <= at < began for one in writers for at in list(one.commits.values()))
    if rolled_back and not 0 < given_up == lost_rows(writers, named, began):
        problems.append("the rollback has not given up the commits that it has named")
    if longest > outage + options.margin:
        problems.append(f"the wait exceeds the direct outage by more than {options.margin} s")
    return problems


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("title")
    parser.add_argument("--routers", nargs="+", required=True)
    parser.add_argument("--nodes", nargs="+", required=True)
    parser.add_argument(
        "--noticed",
        type=pathlib.Path,
        required=True,
        help="is created when the load runs; transactions that began before the time in this file may fail",
    )
    parser.add_argument(
        "--given-up",
        type=pathlib.Path,
        required=True,
        help="after a rollback, this file has the time that it named, its begin and its end",
    )
    parser.add_argument("--margin", type=float, default=float("inf"))
    parser.add_argument("--sessions-end", action="store_true", help="as when a router fails")
    options = parser.parse_args()

    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    writers = [
        Client("write", f"host={host} port=6432", think)
        for host in options.routers
        for think in THINK_SECONDS
    ]
    readers = []
    for host in options.routers:
        writers += [Client("write", f"host={host} port=6434", think) for think in (0.05, 3600)]
        readers += [Client("read", f"host={host} port={port}", 0.05) for port in (6433, 6435)]
    direct = [Client("direct", f"host={host} port=5432", 0.02) for host in options.nodes]
    for client in writers + readers + direct:
        if not client.ready.wait(PATIENCE):
            sys.exit(f"{client.address} can't be used: {client.errors[-1:]}")
    options.noticed.write_text("0")

    signal.sigwait([signal.SIGTERM])
    ending.set()
    deadline = time.time() + PATIENCE
    for client in writers + readers:
        client.join(deadline - time.time())
    for client in direct:
        client.join(1)  # the client of a silent node hangs

    problems = judge(options, writers, readers, direct)
    print(*problems[:20], "failed" if problems else "passed", sep="\n", flush=True)
    os._exit(bool(problems))  # a thread may still be in libpq


if __name__ == "__main__":
    main()
