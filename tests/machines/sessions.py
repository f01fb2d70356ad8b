"""Checks that clients with session state notice nothing but a wait.

They use the application's router and the printed string. They never reconnect or retry.
"""
import random
import resource
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from typing import Any

import psycopg2  # type: ignore[import]

from clients import TABLE, TIMELINE, WRITERS, Ack, Writer, acks_of, ask, await_acks, connect
from clients import enter_application, query, running, server_string
from machines import NODES, Failure, Site, now, parser_of, say, started_as
from relay import relayed
from table import HEADER, Round, line_of

PARTS = {
    "losses": "twelve clients insert in autocommit, and the leader's machine is lost",
    "delayed": "the same with 1 ms between the machines, in each direction",
    "crowd": "a switchover with many clients, 50 of them busy, and max_connections = 200",
}
BUSY, MAX_CONNECTIONS = 50, 200


class SmallSite(Site):
    def make_cluster(self) -> None:
        self.order("limit_connections", MAX_CONNECTIONS)
        super().make_cluster()


def open_session(string: str, number: int) -> Any:
    connection = connect(string)
    ask(connection, f"SET app.client = {number}")
    ask(connection, f"PREPARE own AS SELECT {number}, current_setting('app.client')::int")
    return connection


class Session(Writer):
    """Its number is a setting. Without RETURNING, each commit has a known answer."""

    stops_at_error = True

    def __init__(self, string: Callable[[], str], pause: float) -> None:
        super().__init__("local router", string)
        self.pause, self.timeline = pause, 0

    def run(self) -> None:
        enter_application()
        try:
            connection = open_session(self.string(), self.number)
            add = "INSERT INTO acks VALUES (current_setting('app.client')::int, $1)"
            ask(connection, f"PREPARE add AS {add}")
            while not self.over.wait(self.pause * random.uniform(0, 2)):
                self.step(connection)
            connection.close()
        except psycopg2.Error as error:
            self.errors.append(f"{error.pgcode} {str(error).strip().splitlines()[0]}")

    def step(self, connection: Any) -> None:
        begin, n = now(), next(self.rows)
        ask(connection, f"EXECUTE add ({n})")
        if n % 4 == 1:
            self.timeline = ask(connection, f"SELECT {TIMELINE}")[0][0]
        self.acks.append(Ack(self.number, n, self.timeline, begin, now()))


def await_sessions(sessions: Sequence[Session], count: int, timeline: int = 0) -> None:
    await_acks(sessions, count, timeline)
    if errors := Counter(error for session in sessions for error in session.errors):
        raise Failure(f"clients have got errors: {dict(errors)}")


def check_rows(site: Site, sessions: Sequence[Session]) -> None:
    """The table's key would have refused a doubled row."""
    await_sessions(sessions, 0)
    numbers = ", ".join(str(session.number) for session in sessions)
    statement = f"SELECT client, n FROM acks WHERE client IN ({numbers})"
    present = set(query(server_string(site, site.await_whole()), statement))
    if wrong := present ^ {(ack.client, ack.n) for ack in acks_of(sessions)}:
        raise Failure(f"{len(wrong)} rows are lost, or were not acknowledged, first {min(wrong)}")


def longest_wait_since(sessions: Sequence[Session], time: float) -> float:
    return max(ack.end - ack.begin for ack in acks_of(sessions) if ack.end > time)


def lose_leaders(site: Site, part: str, count: int) -> list[Round]:
    """The same sessions live through all losses."""
    sessions = [Session(lambda: site.local_string, 0.5) for _ in range(WRITERS)]
    rounds = []
    with running(sessions):
        for _ in range(count):
            leader = site.await_armed()
            site.move_etcd_leader(random.choice(NODES))
            with relayed(0.001) if part == "delayed" else nullcontext():
                set_pause(sessions, 0.005)
                await_sessions(sessions, random.randrange(10, 30))
                timeline, began = sessions[0].timeline, now()
                site.power_off(leader)
                await_sessions(sessions, 3, timeline + 1)
                set_pause(sessions, 0.5)
                site.power_on(leader)
            rounds.append(Round(PARTS[part], "", longest_wait_since(sessions, began), "s", 0, 0))
            say(f"machine {leader} is lost: the longest wait is {rounds[-1].figure:.2f} s")
    check_rows(site, sessions)
    return rounds


def set_pause(sessions: Sequence[Session], seconds: float) -> None:
    for session in sessions:
        session.pause = seconds


def ask_idle_clients(idle: dict[int, Any]) -> None:
    for number, connection in idle.items():
        if (got := ask(connection, "EXECUTE own")) != [(number, number)]:
            raise Failure(f"client {number} has the state {got}")


def switch_under_crowd(site: Site, clients: int) -> list[Round]:
    limit = query(server_string(site, site.await_whole()), "SHOW max_connections")[0][0]
    if int(limit) != MAX_CONNECTIONS:
        raise Failure(f"max_connections is {limit}")
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    enter_application()

    busy = [Session(lambda: site.local_string, 0.1) for _ in range(BUSY)]
    with running(busy):
        await_sessions(busy, 3)
        began = now()
        idle = {-n: open_session(site.local_string, -n) for n in range(1, 1 + clients - BUSY)}
        say(f"{clients} clients are connected after {now() - began:.0f} s")
        ask_idle_clients(dict(random.sample(sorted(idle.items()), len(idle) // 10)))

        timeline, began = busy[0].timeline, now()
        site.order("ctl switchover --force")
        await_sessions(busy, 3, timeline + 1)
        result = Round(PARTS["crowd"], "", longest_wait_since(busy, began), "s", 0, 0)
        began = now()
        ask_idle_clients(idle)
        say(f"each idle client has its own state, after {now() - began:.0f} s")
    for connection in idle.values():
        connection.close()
    check_rows(site, busy)
    return [result]


def main() -> None:
    parser = parser_of("sessions", __doc__, PARTS)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS), metavar="PART")
    parser.add_argument("--rounds", type=int, default=20, help="lost machines; default: 20")
    parser.add_argument("--clients", type=int, default=5000, help="of the crowd; default: 5000")
    options = parser.parse_args()
    if options.rounds < 1 or options.clients <= BUSY:
        parser.error(f"--rounds must be at least 1, and --clients more than {BUSY}")

    lines = []
    with started_as(SmallSite, options, "") as site:
        query(server_string(site, site.await_whole()), TABLE)
        for part in options.parts:
            if part == "crowd":
                rounds = switch_under_crowd(site, options.clients)
            else:
                rounds = lose_leaders(site, part, options.rounds)
            lines.append(line_of(rounds, None))
    print("", *HEADER, *lines, sep="\n")


if __name__ == "__main__":
    main()
