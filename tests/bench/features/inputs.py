"""The inputs of the features. Each function grows a cluster's input by the given items."""
import random
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timezone

from cluster import NODES, Cluster, output_of, running, until

MARK = "seeded"  # each item has this word, so that a complete answer can be recognised


@dataclass(frozen=True)
class Input:
    unit: str
    sizes: tuple[int, ...]
    grow: Callable[[Cluster, range, random.Random], None] = lambda *_: None
    rounds: int = 7
    backups: bool = False


def word(chance: random.Random) -> str:
    return f"{MARK}_{chance.randbytes(chance.randint(2, 12)).hex()}"


def absent_member(state: str) -> dict[str, object]:
    """Has no address, and tags that keep the real nodes from counting on it."""
    return {"role": "replica", "state": state, "tags": {"nofailover": True, "nostream": True}}


def add_members(cluster: Cluster, items: range, chance: random.Random) -> None:
    for first in range(0, len(items), 100):
        names = [f"members/{word(chance)}_{item}" for item in items[first : first + 100]]
        cluster.put(dict.fromkeys(names, absent_member("stopped")))
    until(lambda: cluster.rest("GET", "/cluster").count(MARK) >= items.stop)


def add_parameters(cluster: Cluster, items: range, chance: random.Random) -> None:
    added = {f"{MARK}.p{item}": chance.randbytes(8).hex() for item in items}
    cluster.rest("PATCH", "/config", {"postgresql": {"parameters": added}})
    last = f"select current_setting('{MARK}.p{items[-1]}', true)"
    until(lambda: all(output_of(cluster.psql(node, last)).strip() for node in NODES), pause=0.1)


def add_history(cluster: Cluster, items: range, chance: random.Random) -> None:
    # The leader keeps a history only if its last line describes the last promotion.
    if not cluster.get("history"):
        output_of(cluster.spiloctl("switchover", "--force"))
        until(lambda: cluster.get("history"))
        cluster.settle()
    now = datetime.now(timezone.utc).isoformat()
    lines = [[item + 2, chance.getrandbits(40), word(chance), now, "n1"] for item in items]
    cluster.put({"history": lines + cluster.get("history")})
    until(lambda: cluster.rest("GET", "/history").count(MARK) >= items.stop)


def add_events(cluster: Cluster, items: range, chance: random.Random) -> None:
    until(lambda: cluster.get("events"))
    now = datetime.now(timezone.utc).isoformat()
    command = {"time": now, "kind": "command", "what": "reload", "outcome": "done", "user": "app"}
    stored = cluster.get("events")
    stored["events"] += [{**command, "reason": word(chance)} for _ in items]
    cluster.put({"events": stored})
    until(lambda: cluster.rest("GET", "/events").count(MARK) >= items.stop)


def sessions_that_run(statement: str) -> Callable[[Cluster, range, random.Random], None]:
    def add(cluster: Cluster, items: range, chance: random.Random) -> None:
        script = cluster.work / "script.sql"
        script.write_text(f"{statement};\n\\sleep 2000 s\n")  # about the longest sleep of pgbench
        options = ["-n", "-f", str(script), "-c", str(len(items))]
        database = f"dbname=postgres application_name={word(chance)}"
        cluster.enter_context(running(cluster.pg("pgbench", cluster.leader, *options, database)))
        count = f"select count(*) from pg_stat_activity where query ^@ '{statement}'"
        until(lambda: int(output_of(cluster.psql(cluster.leader, count))) >= items.stop, pause=0.2)

    return add


def fill(cluster: Cluster, node: str, rows: int, chance: random.Random) -> None:
    """Adds rows of 100 bytes."""
    text = f"'{MARK}' || repeat(md5('{word(chance)}' || i), 2)"
    statement = "create table if not exists filling (i int, t text); "
    statement += f"insert into filling select i, {text} from generate_series(1, {rows}) i"
    quietly = cluster.psql(node, f"set client_min_messages = error; {statement}")
    output_of(
        quietly, cluster.psql(node, "vacuum freeze filling"), cluster.psql(node, "checkpoint")
    )


def add_rows(cluster: Cluster, items: range, chance: random.Random) -> None:
    fill(cluster, cluster.leader, len(items), chance)
    cluster.until_replayed(cluster.leader, 2)


def add_data_to_both(cluster: Cluster, items: range, chance: random.Random) -> None:
    cluster.settle()
    fill(cluster, cluster.pair_alone()[0], len(items), chance)
    add_rows(cluster, items, chance)


def add_data_to_backup(cluster: Cluster, items: range, chance: random.Random) -> None:
    until(lambda: "spilo_backup_age_seconds{" in cluster.rest("GET", "/metrics"), pause=0.2)
    add_rows(cluster, items, chance)
    output_of(cluster.spilo_backup("pgbackrest", "check"))  # waits until the WAL is archived


# A time that has a large fixed part shows its growth only between two large sizes.
MEMBERS = Input("further members", (2, 100, 400), add_members)
PARAMETERS = Input("parameters", (20, 500, 2000), add_parameters, rounds=5)
HISTORY = Input("timelines", (10, 1000, 4000), add_history)
EVENTS = Input("events", (10, 90), add_events)
SESSIONS = Input("sessions", (10, 100, 400), sessions_that_run("select 1"))
WAITERS = Input("waiters", (10, 100, 400), sessions_that_run("select pg_advisory_lock(1)"), 3)
CONTENDERS = Input("contenders", (1, 4, 16), rounds=3)
ROWS = Input("rows", (10, 25_000, 100_000), add_rows)
DATABASE = Input("rows", (10_000, 1_000_000), add_data_to_both, rounds=3)
BACKED_UP = Input("rows", (10_000, 1_000_000), add_data_to_backup, rounds=3, backups=True)
