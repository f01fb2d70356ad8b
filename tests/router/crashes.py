#!/usr/bin/python3
"""crashes.py PART COUNT: checks what clients get in a crash. It is run as sessions.py is."""
import os
import re
import select
import signal
import sys
from typing import Callable

from crash_cases import ADDED, CLOSED, OPEN, OWNER, ROLLED_BACK, UNKNOWN, At, Case
from crash_cases import PAUSE, TWO_COMMITS, add, all_cases, block
from protocol_client import FLUSH, Client, Closed, execute, field, parse, query, row
from session_states import Request, expect, outcome
from sessions import connect, do, prepared, soon

STATE = "SELECT current_setting('app.owner'), current_setting('app.tenant'), $1::int"


def superuser(host: str = "", **options: str) -> Client:
    """Also looks into a primary that answers no client."""
    options |= {"user": "postgres", "options": "-c spilo.internal=on"}
    return Client(host or do("leader_host"), 5432, "seKret-of-postgres", **options)


def answers(client: Client, count: int) -> str:
    """In the form of Case.outcomes."""
    words: list[str] = []
    try:
        for _ in range(count):
            begin = len(words)
            while (answer := client.receive())[0] != "Z":
                kind, body = answer
                if kind == "E":
                    code, text = field(body, "C"), field(body, "M").replace(",", "")
                    words[begin:] = [f"{code} {text}" if code == "08007" else code]
                elif kind == "C":
                    words.append(body[:-1].decode())
                elif kind not in "NSA":
                    words.append(row(body) if kind == "D" else kind)
            words.append(answer[1].decode())
    except Closed as closed:
        words.append(f"closed {closed.args[0]}")
    except TimeoutError:
        words.append("no answer")
    return ",".join(words)


class Session:
    """Plays one case."""

    def __init__(self, case: Case, number: int, port: int = 6434) -> None:
        self.case, self.owner = case, f"case{number}"
        self.client = connect(1 + number % 2, port)
        self.got, self.begins_idle = "", True
        self.pid, self.port = self.client.ask(
            f"SET app.owner = {self.owner}; SET app.tenant = 0; "
            "SELECT pg_backend_pid(), inet_client_port()"
        ).split("|")
        self.client.ask(parse("state", STATE))

    def own(self, request: Request) -> Request:
        return request.replace(OWNER, self.owner) if isinstance(request, str) else request

    def prepare(self) -> None:
        if self.case.at is At.APPLYING:
            self.client.ask("SET synchronous_commit = remote_apply")
        for request in self.case.before:
            self.client.ask(self.own(request))
        self.begins_idle = self.client.status == "I"
        if self.case.begun:
            self.client.send(self.case.begun[0])
            self.client.results(until=self.case.begun[1])

    def send(self) -> None:
        requests = map(self.own, self.case.requests)
        self.client.send(b"".join(query(it) if isinstance(it, str) else it for it in requests))

    def await_state(self, observer: Client, condition: str) -> None:
        ask = f"SELECT {condition} FROM pg_stat_activity WHERE pid = {self.pid}"
        try:
            soon(lambda: observer.ask(ask), "t")
        except AssertionError:
            sys.exit(f"never {condition}: {self.case}")

    def receive(self) -> None:
        self.got = answers(self.client, len(self.case.requests))

    def check(self, observer: Client) -> None:
        ask = f"SELECT effect FROM made.effects WHERE owner = '{self.owner}' ORDER BY 1"
        effects = observer.ask(ask).replace(",", " ")
        allowed = [
            match.expand(wanted)
            for pattern, wanted in self.case.outcomes.items()
            if (match := re.fullmatch(pattern, self.got))
        ]
        if effects not in allowed:
            raise AssertionError(f"the database has '{effects}'; allowed: {self.case.outcomes}")
        if "closed" in self.got:
            return
        try:
            has_run = self.repeat_lost_statement() or effects != ""
            self.check_state(changed="change(" in repr(self.case) and has_run)
            expect(bool(self.case.ends), False, "the session goes on")
        except Closed as closed:
            expect(self.case.ends is not False or "08007" in self.got, True, closed.args)
            expect(closed.args[0] in ("57P01", "08006", "08007"), True, closed.args)

    def repeat_lost_statement(self) -> bool:
        """Outside a transaction, only this lets the session go on. Returns whether one was lost."""
        before, lost, _ = self.got.partition(ROLLED_BACK)
        if not lost or not (before.endswith("I,") if before else self.begins_idle):
            return False
        request = self.own(self.case.requests[before.count(",I,")])
        begun = self.case.begun[0] if self.case.begun else b""
        self.client.send(begun + (query(request) if isinstance(request, str) else request))
        expect("40001" in self.client.results(), False, "the repeated statement fails")
        return True

    def check_state(self, changed: bool) -> None:
        client = self.client
        if self.got.endswith(",E"):
            for request in "ROLLBACK TO s", add(9):
                expect(client.ask(request) != "", True, f"{request} fails")
        if self.got.endswith(",T"):
            expect(client.ask("SAVEPOINT s"), "", "the new transaction")
        expect(client.ask("ROLLBACK"), "")
        expect(client.ask(execute("state", "3")), f"{self.owner}|{int(changed)}|3", "the state")
        expect(client.ask("SHOW timezone"), client.reported["TimeZone"], "the reported zone")
        if self.case.then:
            expect(client.ask(self.case.then[0]), self.case.then[1], self.case.then[0])


def judge(sessions: list[Session]) -> None:
    """Names all wrong cases."""
    for session in sessions:
        session.receive()
    observer, wrong = superuser(), 0
    for session in sessions:
        try:
            session.check(observer)
        except AssertionError as error:
            case, wrong = session.case, wrong + 1
            print(f"{case.at.name} {case.before} {case.requests}: {session.got[:300]}: {error}")
        session.client.close()
    for name in filter(None, observer.ask("SELECT gid FROM pg_prepared_xacts").split(",")):
        observer.ask(f"ROLLBACK PREPARED '{name}'")
    observer.close()
    expect(wrong, 0, f"wrong cases among {len(sessions)}")


def begin_round() -> Client:
    """Returns the session in whose lifetime pause() waits."""
    do("create_crash_objects")
    blocker = superuser(application_name="blocker")
    expect(blocker.ask("BEGIN; LOCK turnstile; LOCK made.busy IN ROW EXCLUSIVE MODE"), "")
    return blocker


def all_requests(crash: Callable[[], object], recover: str, machine_is_lost: bool = False) -> None:
    """One crash interrupts a session for each case."""
    blocker, observer = begin_round(), superuser()
    sessions = [Session(case, n) for n, case in enumerate(all_cases(machine_is_lost))]
    careless = Session(Case(At.LATER, ["SELECT 1"], {CLOSED: ""}, ends=True), 1000)
    at = {place: [it for it in sessions if it.case.at is place] for place in At}

    def hold(place: At, condition: str) -> None:
        for session in at[place]:
            session.send()
        for session in at[place]:
            session.await_state(observer, condition)

    # CREATE INDEX CONCURRENTLY would wait for the snapshots of the other sessions.
    for session in at[At.MUTED]:
        session.prepare()
    if at[At.MUTED]:
        do("mute " + " ".join(session.port for session in at[At.MUTED]))
        now = observer.ask("SELECT now()")
        hold(At.MUTED, f"state = 'idle' AND query_start > '{now}'")
    for session in sessions:
        if session.case.at is not At.MUTED:
            session.prepare()
    hold(At.BLOCKED, "wait_event_type = 'Lock'")
    do("on_replicas pg_wal_replay_pause")
    hold(At.APPLYING, "wait_event = 'SyncRep'")
    observer.ask(add(0))  # a standby now has all WAL so far
    do("stop_wal")
    hold(At.UNSENT, "wait_event = 'SyncRep'")
    careless.client.ask("SET LOCAL synchronous_commit = off; INSERT INTO marks VALUES (1, '')")
    for session in sessions:
        if session.case.cancelled:
            os.kill(int(session.pid), signal.SIGSTOP)
            session.client.cancel()

    do("note_leader")
    crash()
    for session in at[At.OUTAGE]:
        session.send()
    do("resume_replay")
    do(recover)
    for session in at[At.LATER] + [careless]:
        session.send()
    judge(sessions + [careless])
    blocker.close()


def lost_machine() -> None:
    all_requests(lambda: do("on_leader lose_machine"), "revive_leader", machine_is_lost=True)
    for name in "repeated", "rolled_back", "committed", "unknown":
        expect(int(do(f"count_interrupted {name}")) > 0, True, f"the metric for {name}")


def killed_node() -> None:
    all_requests(lambda: do("on_leader kill_node"), "revive_leader")


def crash_once(play: Callable[[Callable[[], object]], object], *before: Request) -> None:
    """A query that crashes its backend is not repeated."""
    crashes, culprit = int(do("count_crashes")), prepared([*before])
    neighbours = [connect() for _ in range(3)]  # a busy backend can lose its last word

    def crash() -> None:
        for neighbour in neighbours:
            neighbour.send(query("SELECT 1") * 2000)
        culprit.send(query("SELECT crash(8)"))
        soon(lambda: do("count_crashes"), crashes + 1)

    play(crash)
    got = answers(culprit, 1)
    expect(bool(re.fullmatch(f"40001,[IE]|{UNKNOWN}", got)), True, got)
    expect(int(do("count_crashes")), crashes + 1, "crashes")
    for client in culprit, *neighbours:
        client.close()


def restart_in_place() -> None:
    leader = do("leader_host")
    crash_once(lambda crash: all_requests(crash, "await_restart"))
    expect(do("leader_host"), leader, "the leader")


def crashed_worker() -> None:
    """The leader of a parallel worker gets the same warning as the innocent sessions."""
    do("create_crash_objects")
    version = int(superuser().ask("SHOW server_version_num"))
    setting = "force_parallel_mode" if version < 160000 else "debug_parallel_query"
    for before in f"SET {setting} = on", f"BEGIN; {add(1)}":
        crash_once(lambda crash: (crash(), do("await_restart")), before)


def sleeping_sessions() -> None:
    """More sessions than max_connections keep their state, also through a crash, unless banned."""
    do("create_crash_objects")
    listener, locker = prepared(["LISTEN news"]), prepared(["SELECT pg_advisory_lock(3)"], 2)
    opened = prepared([*OPEN])
    for name in "by_rule", "by_privilege":
        do(f"create_role {name}")
    guests = {name: connect(user=name, password="x") for name in ("by_rule", "by_privilege")}
    case = Case(At.LATER, [add(1)], {f"{ADDED},I": "1"})
    sessions = [Session(case, number) for number in range(150)]
    for session in sessions[:40]:
        session.check_state(changed=False)
    expect(sessions[0].client.ask("SELECT pg_try_advisory_xact_lock(3); NOTIFY news"), "f")
    soon(lambda: listener.ask("SELECT 1") and listener.notifications, [""])
    expect(opened.ask("SELECT count(*) FROM marks; ROLLBACK"), "1")
    for client in listener, locker, opened:
        client.close()
    for guest in guests:
        expect(do(f"count_sleeping {guest}"), "1", guest)
        do(f"ban {guest}")
        soon(lambda: do(f"count_sleeping {guest}"), 0)
        expect(outcome(lambda: guests[guest].ask("SELECT 1"))[:5], "57P01", guest)

    do("strike_leader kill_node")
    do("revive_leader")
    for session in sessions:
        session.send()
    judge(sessions)


def lost_replica() -> None:
    do("create_crash_objects")
    do("soon reads_from_replicas")
    stay = "SELECT 1 FROM pg_sleep(600 * (host(inet_server_addr()) = '{}')::int)"
    replica = (first := connect(1, 6435)).ask("SELECT inet_server_addr()")
    first.close()
    cases = [
        Case(At.LATER, ["SELECT 1"], {"T,1,SELECT 1,I": ""}),
        Case(At.LATER, ["SELECT 1"], {"T,1,SELECT 1,T": ""}, ["BEGIN", "SELECT 1"]),
        Case(At.LATER, ["SELECT 1"], {"40001,E": ""}, ["BEGIN", "SELECT inet_server_addr()"]),
        Case(At.BLOCKED, [stay.format(replica)], {f"T,1,SELECT 1,I|{ROLLED_BACK}": ""}),
    ]
    sessions: list[Session] = []

    def has_enough() -> bool:
        session = Session(cases[len(sessions)], len(sessions), 6435)
        if session.client.ask("SELECT inet_server_addr()") == replica:
            session.prepare()
            sessions.append(session)
        else:
            spare.append(session.client)
        return len(sessions) == len(cases)

    spare: list[Client] = []
    soon(has_enough, True)
    for client in spare:
        client.close()
    sessions[-1].send()
    sessions[-1].await_state(superuser(replica), "wait_event = 'PgSleep'")
    do(f"kill_node n{replica[-1]}")
    do(f"soon both avoids n{replica[-1]}")
    for session in sessions[:-1]:
        session.send()
    judge(sessions)
    do(f"revive n{replica[-1]}")


def broken_connection() -> None:
    """The backend outlives its connection, and commits."""
    blocker, observer = begin_round(), superuser()
    outcomes = {f"{ADDED},I": "1", ROLLED_BACK: "", "0800[67][^,]*,I": "1", UNKNOWN: ""}
    session = Session(Case(At.BLOCKED, [add("pause(1)")], outcomes, ends=None), 0)
    session.send()
    session.await_state(observer, "wait_event_type = 'Lock'")
    do(f"reset_connection {session.port}")
    session.client.send(FLUSH)
    # The router may answer at once, or wait for the end of the backend.
    select.select([session.client.socket], [], [], 2)
    do("on_leader mend")
    blocker.close()
    soon(lambda: observer.ask(f"SELECT 1 FROM pg_stat_activity WHERE pid = {session.pid}"), "")
    judge([session])


def lost_commits(stall: str, fail_over: str, same_router: bool) -> None:
    """The new leader lacks an acknowledged commit, and the marker of an outside action."""
    blocker, observer = begin_round(), superuser()
    do("note_leader")
    idle = Session(Case(At.LATER, [add(2)], {CLOSED: ""}, [add(1)], ends=True), 0)
    acts = f"SELECT run_program(); {add('pause(1)')}"
    busy = Session(Case(At.BLOCKED, [acts], {UNKNOWN: ""}), 2 if same_router else 1)
    do(stall)
    idle.prepare()
    busy.send()
    busy.await_state(observer, "wait_event_type = 'Lock'")
    do(fail_over)
    idle.send()
    judge([idle, busy])
    blocker.close()


def asynchronous_failover() -> None:
    lost_commits("stop_wal", "replace_killed_leader", same_router=False)


def forced_failover() -> None:
    """A standby had confirmed the marker, so only a router that has seen the lost commit knows."""
    lost_commits("stop_wal_of_candidate", "force_failover", same_router=True)


def missing_wal() -> None:
    """The WAL with the marker of a request is gone. A long read is known to have none."""
    blocker, observer = begin_round(), superuser()
    half = block(add(1), "COMMIT", add("pause(2)"))
    session = Session(Case(At.BLOCKED, [half], {UNKNOWN: "1"}), 0)
    report = "SELECT max(pause(1)) FROM generate_series(1, 100000)"
    sessions = [
        session,
        Session(Case(At.BLOCKED, [report], {"T,1,SELECT 1,I": ""}), 1),
        Session(Case(At.BLOCKED, [PAUSE], {"T,1,SELECT 1,T": ""}, ["BEGIN READ ONLY"]), 2),
        Session(Case(At.BLOCKED, [f"SELECT pg_sleep(0); {TWO_COMMITS}"], {UNKNOWN: "1"}), 3),
    ]
    for session in sessions:
        session.prepare()
        session.send()
        session.await_state(observer, "wait_event_type = 'Lock'")
    segment = observer.ask("SELECT pg_walfile_name(pg_current_wal_lsn())")
    soon(lambda: do(f"push_out_wal {segment}"), "gone")
    do("strike_leader lose_machine")
    do("revive_leader")
    judge(sessions)
    blocker.close()


if __name__ == "__main__":
    globals()[sys.argv[1]]()
    print("passed")
