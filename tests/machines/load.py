"""What makes a database one in use: pgbench's data, dirty pages and transactions."""
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any

import psycopg2  # type: ignore[import]

from clients import TABLE, ask, connect, query
from machines import APPLICATION, Failure, postgres_program, run

SCALE = 10
RATE = 600  # transactions a second
SECONDS = 3  # of transactions before a fault


def add_accounts(string: str) -> None:
    run(postgres_program("pgbench"), "-iq", "-IdtGvp", f"-s{SCALE}", string)


def fill(string: str) -> None:
    add_accounts(string)
    query(string, TABLE)


@contextmanager
def busy_sessions(string: str, cancel: Callable[[], None]) -> Iterator[None]:
    """Takes all free connections. Their backends then compute, until `cancel` signals them."""

    def compute(session: Any) -> None:
        with closing(session), suppress(psycopg2.Error):
            ask(session, "DO 'BEGIN LOOP END LOOP; END'")

    threads = []
    with suppress(psycopg2.OperationalError):
        while True:
            threads.append(threading.Thread(target=compute, args=[connect(string)], daemon=True))
    for thread in threads:
        thread.start()
    yield
    for thread in threads:
        while thread.is_alive():
            cancel()
            thread.join(1)


def dirty_pages(string: str) -> None:
    """A page has 61 rows, so this changes half of the pages."""
    rows = f"array(SELECT generate_series(1, {SCALE * 100_000}, 122))"
    query(string, f"UPDATE pgbench_accounts SET abalance = 0 WHERE aid = ANY ({rows})")


@contextmanager
def transactions(string: str) -> Iterator[str]:
    """Yields the rate that pgbench has reached. pgbench ends at its first error."""
    command = ["nsenter", f"--net=/run/netns/machine{APPLICATION}", postgres_program("pgbench")]
    command += ["-n", "-T3600", "-c8", "-Mprepared", f"-R{RATE}", f"-P{SECONDS}", string]
    pipes = subprocess.DEVNULL, subprocess.PIPE
    with subprocess.Popen(command, stdout=pipes[0], stderr=pipes[1], text=True) as pgbench:
        try:
            line = pgbench.stderr.readline() if pgbench.stderr else ""
            if not line.startswith("progress: "):
                raise Failure(f"pgbench: {line}")
            yield line.split(", ")[1]
        finally:
            pgbench.kill()
