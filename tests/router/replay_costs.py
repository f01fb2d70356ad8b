#!/usr/bin/python3
"""replay_costs.py crashes COUNT: times replays at COUNT sizes. It is run as sessions.py is."""
import random
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from crashes import superuser
from faults import strike
from protocol_client import Client
from replays import SEED, count_replays
from session_states import expect
from sessions import connect, do

SIZES = (4, 5), (4, 200), (40, 5), (40, 50)  # open transactions, and the statements of each
ROWS_OF_CLIENT = 10


def transaction(place: int, length: int, chance: random.Random) -> list[str]:
    """Uses only rows of this client, and returns all its requests except COMMIT."""
    kinds = (
        "SELECT balance FROM shop.accounts WHERE id = {}",
        "UPDATE shop.accounts SET balance = balance + 1 WHERE id = {}",
    )
    rows = (ROWS_OF_CLIENT * place + chance.randrange(ROWS_OF_CLIENT) for _ in range(length - 1))
    requests = [chance.choice(kinds).format(row) for row in rows]
    return ["BEGIN", *requests, f"INSERT INTO shop.transfers VALUES ({place})"]


def measure(count: int, length: int, chance: random.Random) -> None:
    """The baseline's clients begin after the same crash, as an application does after an error."""
    do("create_replay_objects")
    before, times = count_replays(), list[float]()
    clients = [connect() for _ in range(2 * count)]
    work = [transaction(place, length, chance) for place in range(2 * count)]

    def begin_work(fault: str) -> None:
        for client, requests in zip(clients[:count], work):
            while requests:
                client.ask(requests.pop(0))

    def end_work() -> None:
        def finish(client: Client, requests: list[str]) -> float:
            for request in requests:
                client.ask(request)
            expect(client.ask("COMMIT"), "")
            return (time.perf_counter() - began) * 1000

        began = time.perf_counter()
        with ThreadPoolExecutor(len(clients)) as threads:
            times.extend(threads.map(finish, clients, work))

    strike(chance, begin_work, end_work, "kill_node")
    clients.append(observer := superuser())
    stored = observer.ask("SELECT count(*), count(DISTINCT n) FROM shop.transfers")
    expect(stored, f"{2 * count}|{2 * count}", "each transaction is stored once")
    expect((count_replays() - before)["same"] >= count, True, "each open transaction is replayed")
    for client in clients:
        client.close()
    do(
        f"report {statistics.median(times[:count])} {statistics.median(times[count:])} ms "
        f"a crash until the commit of {count} open transactions with {length} statements, "
        "against clients that repeat theirs"
    )


def crashes(sizes: int) -> None:
    chance = random.Random(SEED)
    for count, length in SIZES[:sizes]:
        measure(count, round(length * chance.uniform(0.8, 1.2)), chance)


if __name__ == "__main__":
    globals()[sys.argv[1]](int(sys.argv[2]))
    print("passed")
