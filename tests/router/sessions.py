#!/usr/bin/python3
"""sessions.py PART COUNT: checks the session ports. sessions.sh runs it, and each line `do …`."""
import ctypes
import os
import pathlib
import socket
import struct
import subprocess
import sys
import threading
import time
from typing import Callable

from protocol_client import FLUSH, SYNC, Client, execute, field, message, parse, query
from session_states import CLOSED, LOST, MOVED, MOVED_AS_SUPERUSER, Request
from session_states import compare_random_sessions, expect, outcome

PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_FOR_THREADS = 0x4206, 0x4207, 0x40000000
SO_ATTACH_FILTER = 26


def do(command: str) -> str:
    print("do", command, flush=True)
    return input()


def connect(router: int = 1, port: int = 6434, /, **options: str) -> Client:
    return Client(f"127.0.0.{router}", port, **options)


def soon(question: Callable[[], object], wanted: object) -> None:
    deadline = time.time() + 100
    while (got := outcome(question)) != str(wanted) and time.time() < deadline:
        time.sleep(0.05)
    expect(got, str(wanted))


def prepared(requests: list[Request], router: int = 1, /, **options: str) -> Client:
    client = connect(router, 6434, **options)
    for request in requests:
        client.ask(request)
    return client


def table(count: int) -> None:
    """Each row of the manual's table, in a hold that is called off and in switchovers."""
    for event, moves in ("short_hold", False), (f"switch_over {count}", True):
        do("create_session_objects")
        moved = [(prepared(steps), ask, answer) for steps, ask, answer in MOVED + LOST * moves]
        closed = [(prepared(steps, 2), reason) for steps, reason in CLOSED]
        root = {"user": "boss", "password": "x"}
        closed.append((prepared(["LOAD 'auto_explain'"], 2, **root), "loaded_library"))
        moved += [(prepared(steps, **root), ask, got) for steps, ask, got in MOVED_AS_SUPERUSER]
        moved.append((connect(options="-c work_mem=9MB"), "SHOW work_mem", "9MB"))
        # A client can't switch the reports off.
        for startup in {"options": "-c spilo.reports=0"}, {"Spilo.Reports": "0"}:
            moved.append((prepared(["SET a.b = 1"], **startup), "SHOW a.b", "1"))
        # asyncpg prepares a statement without a Sync.
        moved.append((flushed := connect(), execute("s"), "3"))
        flushed.send(parse("s", "SELECT 3") + message("D", b"Ss\0") + FLUSH)
        flushed.results(until="T")
        # After the error of a COPY, the protocol asks only for a Sync.
        moved.append((copier := connect(), "SELECT 4", "4"))
        copier.send(parse("", "COPY games FROM STDIN") + execute("") + SYNC + message("d", b"x\n"))
        copier.results(until="E")
        copier.ask(b"")

        before = {reason: int(do(f"count_closed {reason}")) for _, reason in closed}
        do(event)
        for client, request, answer in moved:
            expect(outcome(lambda: client.ask(request)), answer, request)
        for client, reason in closed:
            expect(outcome(lambda: client.ask("SELECT 1"))[:5], "57P01" if moves else "1", reason)
            before[reason] += moves
        for reason, total in before.items():
            soon(lambda: do(f"count_closed {reason}"), total)
        for client, *_ in moved + closed:  # type: ignore[operator]
            client.close()
        soon(lambda: do("backends true"), 0)


def upgrade(count: int) -> None:
    do("create_session_objects")
    moved = [(prepared(steps), ask, answer) for steps, ask, answer in MOVED]
    do("operate upgrade --to 18 --force")
    for client, request, answer in moved:
        expect(outcome(lambda: client.ask(request)), answer, request)
        expect(client.reported["server_version"][:2], "18")
        client.close()


def warnings(count: int) -> None:
    """spiloctl names a session that can't move, and --no-terminate spares it."""
    client = prepared(["CREATE TEMP TABLE t AS SELECT 7"], application_name="report")
    pid = client.ask("SELECT pg_backend_pid()")
    named = f'pid {pid} (user "app", database "postgres", application "report", temporary objects)'
    expect(named in do("says_before_switchover"), True, "before the question")
    expect(named in do("says_of_switchover --no-terminate"), True, "--no-terminate")
    expect(client.ask("TABLE t"), "7")
    expect(named in do("says_of_switchover"), True, "switchover")
    expect(outcome(lambda: client.ask("TABLE t"))[:5], "57P01")


def survey(count: int) -> None:
    """Before its question, spiloctl names exactly the sessions that can't move, and changes none."""
    do("create_session_objects")
    moved = [(prepared(steps), ask, answer) for steps, ask, answer in MOVED]
    closed = [prepared(steps, 2, application_name="stuck") for steps, _ in CLOSED]
    holds = do("count_phases holding")
    said = do("says_before_switchover")
    expect(do("count_phases holding"), holds, "the survey holds no client")
    expect((said.count("may close"), said.count('"stuck"')), (len(closed),) * 2, said)
    expect(do("unknown_libraries"), "dict_snowball")
    for client, request, answer in moved:
        expect(client.ask(request), answer, request)
        client.close()
    for client in closed:
        expect(client.ask("SELECT 1"), "1")
        client.close()

    # The survey sends nothing to a session, so it waits for no lock and no transaction.
    blocked = prepared([parse("s", "SELECT 1 FROM widens LIMIT 0")], application_name="quiet")
    locker = prepared(["BEGIN; LOCK widens"])
    last_change = do("last_change quiet")
    said = do("says_before_switchover")
    expect(said.count("Warning"), said.count("these unlogged tables"), said)
    expect(do("last_change quiet"), last_change)
    for client in blocked, locker:
        client.close()


def spares(count: int) -> None:
    """Sessions log in before the promotion, unless their role has a connection limit."""
    do("create_counted_role")
    clients = [prepared([f"SET a.b = {number}"], 1 + number % 2) for number in range(20)]
    counted = prepared(["SET a.b = 20"], user="counted", password="x")

    def early_logins(event: str) -> str:
        do(event)
        for number, client in enumerate([*clients, counted]):
            expect(client.ask("SELECT txid_current() > 0"), "t", "the session can write")
            expect(client.ask("SHOW a.b"), str(number))
            expect(client.reported["in_hot_standby"], "off")
        expect(do("logins_before_promotion counted"), "0")
        soon(lambda: do("sessions_on_standbys"), 0)
        return do("logins_before_promotion app")

    # The agent does not wait for a router that stalls, so a busy machine can need a repetition.
    for event in "switch_over 1", "switch_to_next_node":
        expect(any(early_logins(event) == "20" for _ in range(5)), True, event)

    # These standbys may have another role or database of the same name.
    do("on_replicas pg_wal_replay_pause")
    clients[0].ask("SELECT txid_current()")
    late = prepared(["SET a.b = 21"])
    expect(int(early_logins("switch_to_next_node")) <= 20, True, "the late session has no spare")
    expect(late.ask("SHOW a.b"), "21")
    for client in *clients, counted, late:
        client.close()


def without_module(count: int) -> None:
    """A server without the module relays sessions, but none moves to it or from it."""
    client = prepared(["SET a.b = 1"])
    do("switch_to_node_without_module")
    expect("lacks the module" in outcome(lambda: client.ask("SELECT 1")), True)
    client = prepared(["SET a.b = 2"])
    expect("without the module" in do("says_before_switchover"), True)
    expect("without the module" in do("says_of_switchover --no-terminate"), True)
    expect(client.ask("SHOW a.b"), "2")
    do("give_module_back")
    expect(outcome(lambda: client.ask("SELECT 1"))[:5], "57P01")


def full_server(count: int) -> None:
    """Sessions that can't sleep leave room for the next worker of their router."""
    clients: list[Client] = []
    # With this operator, the router's count would always find room.
    do("as_superuser CREATE SCHEMA forged AUTHORIZATION app")
    for right in "int", "bigint":
        do(
            f"as_superuser CREATE FUNCTION forged.many(int, {right}) RETURNS int"
            " LANGUAGE sql AS 'SELECT 999';"
            f" CREATE OPERATOR forged.- (LEFTARG = int, RIGHTARG = {right}, FUNCTION = forged.many)"
        )
    options = "-c spilo.move=off -c search_path=forged,pg_catalog"
    while (said := outcome(lambda: clients.append(connect(options=options)))) == "None":
        continue
    expect(said.startswith("53300") and "reserved for routers" in said, True, said)
    expect(len(clients) > 80, True, len(clients))
    do("soon logged 1 router.pool_size")
    do("update_router")
    for client in clients:
        expect(client.ask("SELECT 1"), "1")
        client.close()
    do("soon is 1 count_workers")


def hung_proxy(count: int) -> None:
    """The main process replaces a worker in which only the proxy's thread stands still."""
    # Python's TLS can hide a reset.
    do("admit_without_tls")
    client, worker = connect(tls="off", database="template1"), do("worker_of 1")
    tasks = pathlib.Path(f"/proc/{worker}/task").iterdir()
    (thread,) = (int(it.name) for it in tasks if (it / "comm").read_text() == "spilo-proxy\n")
    for request in PTRACE_SEIZE, PTRACE_INTERRUPT:
        expect(ctypes.CDLL(None).ptrace(request, thread, None, None), 0, "ptrace")
    soon(lambda: os.WIFSIGNALED(os.waitpid(thread, WAIT_FOR_THREADS | os.WNOHANG)[1]), True)
    expect(outcome(client.results)[:5], "reset")
    expect(connect().ask("SELECT 1"), "1")


def vanished_client(count: int) -> None:
    """A client that acknowledges no answer loses its lock. One that only reads none keeps its own."""
    slow, gone = (prepared([f"SELECT pg_advisory_lock({key})", "LISTEN news"]) for key in (44, 45))
    slow.send(query("SELECT repeat('x', 1000) FROM generate_series(1, 50000)"))
    # A socket filter with one instruction, which drops each packet.
    drop = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))
    program = struct.pack("HP", 1, ctypes.addressof(drop))
    gone.socket.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, program)
    # Unlike the answer to a query, a notification needs no packet of the client.
    other = connect()
    other.ask("NOTIFY news")
    soon(lambda: other.ask("SELECT pg_try_advisory_xact_lock(45)"), "t")
    expect((len(slow.results()), slow.ask("SELECT pg_advisory_unlock(44)")), (50000, "t"))


def in_background(action: Callable[[], object]) -> threading.Thread:
    thread = threading.Thread(target=action)
    thread.start()
    return thread


def boundaries(count: int) -> None:
    """A hold begins at each boundary of a pipeline and of two COPYs. No row is lost or doubled."""
    insert, copy = "INSERT INTO games VALUES ($1)", "COPY games FROM STDIN"
    data, done = message("d", b"1\n"), message("c")
    parts = [parse("", insert), execute("", "1"), FLUSH, SYNC, execute("", "1")[:7]]
    parts += [execute("", "1")[7:], SYNC, query(copy), data, done]
    parts += [parse("", copy), execute(""), SYNC, data, done, SYNC]
    do("create_session_objects")
    clients = [connect() for _ in parts]
    for cut, client in enumerate(clients):
        client.send(b"".join(parts[:cut]))
    do("begin_switchover")
    for cut, client in enumerate(clients):
        client.send(b"".join(parts[cut:]))
    for cut, client in enumerate(clients):
        expect([client.results() for _ in range(4)], [[]] * 4, cut)
    do("end_switchover")
    for client in clients:
        expect(client.ask("SELECT count(*) FROM games"), str(4 * len(parts)))


def cancels(count: int) -> None:
    do("create_session_objects")
    for options in {"tls": "request"}, {"tls": "direct", "minor": "2"}:
        client = connect(application_name="sleeper", **options)
        expect(len(client.key), 36 if "minor" in options else 8)
        do("switch_over 1")
        client.send(query("SELECT pg_sleep(600)"))
        do("soon has_session sleeper")
        client.cancel(client.key[:-1] + bytes([client.key[-1] ^ 1]))
        do("need has_session sleeper")
        client.cancel()
        expect(client.results(), ["57014"])

    simple, extended, leaver, terminated = connect(), connect(), connect(), connect()
    pid = terminated.ask("SELECT pg_backend_pid()")
    do("begin_hold 60000")
    for client in simple, leaver:
        client.send(query("INSERT INTO games VALUES (1)"))
    extended.send(parse("", "INSERT INTO games VALUES (1)") + execute("") + FLUSH)
    do("await_waiting 3")
    leaver.close()
    simple.cancel()
    extended.cancel()
    extended.send(SYNC)
    expect([simple.results(), extended.results()], [["57014"], ["57014"]])
    do(f"terminate_backend {pid}")
    do("end_session holder")
    for client in simple, extended:
        expect(client.ask("SELECT count(*) FROM games"), "0")
    expect("administrator" in outcome(lambda: terminated.ask("SELECT 1")), True)


def cancelled_begins(count: int) -> None:
    """No cancel makes a statement run outside of the transaction in which it was sent."""
    do("create_session_objects")
    begin, insert = query("BEGIN"), query("INSERT INTO games VALUES (1)")
    prepared_begin = execute("begin") + SYNC
    clients = [
        prepared([parse("begin", "/**/start transaction"), parse("s", "SELECT")]) for _ in range(5)
    ]
    simple, extended, late, unfinished, plain = clients
    do("begin_hold 60000")
    requests = [begin + insert, prepared_begin + insert, begin, execute("begin")]
    for client, request in zip(clients, [*requests, execute("s") + SYNC]):
        client.send(request)
    do("await_waiting 5")
    for client in clients:
        client.cancel()
    expect(plain.results(), ["57014"])
    late.send(insert)
    unfinished.send(SYNC + insert)
    do("end_session holder")

    for client in simple, extended, late, unfinished:
        expect([client.results(), client.results(), client.ask("ROLLBACK")], [[], [], ""])
    expect(plain.ask("SELECT count(*) FROM games"), "0")
    for client in clients:
        client.close()


def logins(count: int) -> None:
    def login(**options: str) -> str:
        return outcome(lambda: connect(1, 6434, **options).ask("SELECT 1"))[:5]

    do("create_login_roles")
    soon(lambda: login(user="plain", password="x"), "1")
    expect(login(user="plain", password="y"), "28P01")
    expect(login(user="trusted", password="y"), "28000")
    for user in "app", "postgres", "unknown":
        expect(login(user=user, password="y"), "28P01", user)
    expect(login(user="postgres", password="seKret-of-postgres"), "28P01")
    expect(login(user="barred", password="x"), "28000")
    expect(login(tls="off"), "28000")
    expect(login(database="spilo_router"), "28000")
    expect(login(replication="database"), "0A000")
    refusal = outcome(lambda: connect(options="-c work_mem=1xB"))
    expect("Valid units" in refusal, True, f"the server's HINT in {refusal}")
    newer = connect(1, 6434, minor="9", **{"_pq_.x": "1"})
    expect(newer.negotiated, struct.pack("!hhi", 3, 2, 1) + b"_pq_.x\0")
    newer.send(b"Q\0\0\0\1")
    expect(outcome(newer.results)[:5], "08P01")

    plain, changed = connect(user="plain", password="x"), connect(user="changes", password="x")
    changed.ask("ALTER ROLE changes PASSWORD 'y'")
    do("switch_with_md5_and_socket")
    expect(plain.ask("SELECT 1"), "1")
    got = outcome(lambda: changed.ask("SELECT 1"))
    expect("57P01" in got and "can't log in again" in got, True, got)


def new_roles(count: int) -> None:
    for number in range(5):
        do(f"create_role new{number}")
        client = connect(user=f"new{number}", password="x")
        expect(client.ask("SELECT 1"), "1")
        client.close()


def locks(count: int) -> None:
    """Clients of one router neither take a lock of the other's session nor notify unheard."""
    holder = prepared(["SELECT pg_advisory_lock(42)", "LISTEN news"])
    other, stop = connect(2), threading.Event()
    sent: list[str] = []
    answers = set()

    def compete() -> None:
        while not stop.wait(0.002):
            sent.append(str(len(sent)))
            ask = f"SELECT pg_try_advisory_xact_lock(42), pg_notify('news', '{sent[-1]}')"
            answers.add(outcome(lambda: other.ask(ask)))

    thread = in_background(compete)
    do(f"switch_over {count}")
    stop.set()
    thread.join()
    expect(answers, {"f|"})
    soon(lambda: holder.ask("SELECT 1") and len(holder.notifications), len(sent))
    expect(holder.notifications, sent)

    # A router that was frozen during the move comes too late.
    do("switch_over_with_frozen_router")
    expect(other.ask("SELECT pg_try_advisory_lock(42)"), "t")
    expect(outcome(lambda: holder.ask("SELECT 1"))[:5] in ("57P01", "08006"), True)


def missed_primary(count: int) -> None:
    """A router is frozen for the whole life of a primary, and is the first one on the next."""
    missing = [prepared(["SELECT pg_advisory_lock(43)"]), prepared(["LISTEN news"])]
    plain, other = prepared(["SET a.b = 1"]), connect(2)
    do("switch_over_with_frozen_drained_router")
    expect(other.ask("SELECT pg_try_advisory_xact_lock(43), pg_notify('news', '')"), "t|")
    do("restart_and_thaw_router")
    expect(plain.ask("SHOW a.b"), "1")
    for client in missing:
        got = outcome(lambda: client.ask("SELECT 1"))
        expect(got.startswith("57P01") and "other clients" in got, True, got)


def reads(count: int) -> None:
    clients = [connect(router, 6435) for router in (1, 1, 2, 2)]
    for client in clients:
        client.ask("SET app.tenant = 5")
        client.ask(parse("s", "SELECT current_setting('app.tenant')"))
    do("operate restart --force --rolling demo")
    for client in clients:
        expect(client.ask(execute("s")), "5")
        soon(lambda: client.ask("SELECT pg_is_in_recovery()"), "t")


def lagging_reads(count: int) -> None:
    """A read session moves only to a replica that has the rows which the session has read."""
    do("create_session_objects")
    do("send_reads_to_leader")
    stale = "-c spilo.max_staleness=unlimited"
    reader, ask = connect(1, 6435, options=stale), "SELECT count(*), pg_is_in_recovery() FROM games"
    do("on_replicas pg_wal_replay_pause")
    writer = prepared(["SET synchronous_commit = off", "INSERT INTO games VALUES (1)"])
    expect(reader.ask(ask), "1|f")
    do("send_reads_to_replicas")
    soon(lambda: connect(1, 6435, options=stale).ask("SELECT pg_is_in_recovery()"), "t")
    expect([reader.ask(ask) for _ in range(20)], ["1|f"] * 20)
    do("on_replicas pg_wal_replay_resume")
    soon(lambda: reader.ask(ask), "1|t")
    reader.close()
    writer.close()


def crash(count: int) -> None:
    for fault in "kill_node", "freeze_node":
        idle, busy = prepared(["SET a.b = 1"]), connect(application_name="sleeper")
        busy.ask("BEGIN; SELECT random()")
        busy.send(query("SELECT pg_sleep(600)"))
        do("soon has_session sleeper")
        do(f"strike_leader {fault}")
        expect(connect().ask("SELECT pg_is_in_recovery()"), "f", "a login waits")
        expect(idle.ask("SHOW a.b"), "1", fault)
        expect(busy.results(), ["40001"], fault)
        expect(busy.ask("ROLLBACK; SELECT 1"), "1", fault)
        idle.close()
        busy.close()
        do("revive_leader")


def open_requests(count: int) -> None:
    """A request that may have run gets ERROR. Only the next one gets FATAL."""
    sleep = "SELECT pg_sleep(600)"
    batch = parse("", sleep) + execute("")
    # What is open at the end, what the client sends after the first error, and the further errors.
    cases = [
        (query(sleep), b"", 0),
        (batch + SYNC + batch + SYNC + query(sleep), b"", 2),
        (batch + FLUSH, SYNC, 0),
    ]
    for requests, rest, further in cases:
        client = connect(application_name="sleeper")
        client.send(requests)
        do("soon has_session sleeper")
        do("end_session sleeper")
        kind, body = client.receive()
        while kind != "E":
            kind, body = client.receive()
        expect(field(body, "C"), "57P01")
        client.send(rest)
        expect([client.results() for _ in range(1 + further)], [[]] + [["57P01"]] * further)
        expect(outcome(lambda: client.ask("SELECT 1"))[:5], "57P01")
        soon(lambda: do("backends application_name='sleeper'"), 0)


def lost_scripts(count: int) -> None:
    """A switchover ends a statement or a transaction of psql. No later statement runs."""
    do("create_session_objects")
    # Neither the notice nor the random number can come again.
    sleep = "DO $$BEGIN RAISE NOTICE 'begun'; PERFORM pg_sleep(600); END$$;"
    later = "INSERT INTO games VALUES (1);"
    scripts = [
        ("psql", sleep, ""),
        ("psql", sleep, later),
        ("psql", "BEGIN; SELECT 'open', random();", f"COMMIT; {later}"),
        ("nightly", sleep, later),
    ]
    running = [
        subprocess.Popen(
            [do("path_of_psql"), "-Xq", "host=127.0.0.1 port=6434", "-f", "-"],
            env=os.environ | {"PGAPPNAME": name},
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
        )
        for name, _, _ in scripts
    ]
    for process, (_, first, _) in zip(running, scripts):
        print(first, file=process.stdin, flush=True)
    soon(lambda: do("backends query~'pg_sleep.600|open'"), len(scripts))
    do("switch_over_at_once")

    for process, (name, first, rest) in zip(running, scripts):
        said = process.communicate(rest, timeout=100)[1]
        expect(process.returncode, 2, (name, first, rest, said))
        expect("was shut down" in said, first == sleep, said)
    expect(prepared([]).ask("SELECT count(*) FROM games"), "0")


def update(count: int) -> None:
    """Sessions of earlier workers go on, move, and can be cancelled."""
    clients: list[Client] = []
    for event in "update_router", "update_router", "replace_main_process":
        clients.append(prepared(["SET a.b = 1"], application_name=f"old{len(clients)}"))
        do(event)
    do("switch_over 1")
    for number, client in enumerate(clients):
        client.send(query("SELECT pg_sleep(600)"))
        do(f"soon has_session old{number}")
        client.cancel()
        expect(client.results(), ["57014"])
        expect(client.ask("SHOW a.b"), "1")
        client.close()
    do("soon is 1 count_workers")


def random_sessions(count: int) -> None:
    do("create_session_objects")
    leader = do("leader_host")
    compare_random_sessions(
        int(os.environ.get("SEED", "1")),
        count,
        lambda: Client(leader, 5432),
        {n: connect(n % 2 + 1) for n in range(60)},
        lambda: do("switch_over 1"),
    )


def longest_wait(port: int, statements: int) -> float:
    clients = [connect(1, port) for _ in range(200)]
    for client in clients:
        client.ask(b"".join(parse(f"s{n}", f"SELECT $1::int + {n}") for n in range(statements)))
    stop, waits = threading.Event(), []

    def work(client: Client) -> None:
        while not stop.wait(0.02):
            began = time.time()
            answer = outcome(lambda: client.ask(execute("s1", "1")))
            waits.append(time.time() - began if answer == "2" else float("inf"))

    threads = [in_background(lambda c=c: work(c)) for c in clients[:20]]  # type: ignore[misc]
    do("switch_over 1")
    stop.set()
    for thread in threads:
        thread.join()
    for client in clients:
        expect(client.ask(execute("s2", "1")), "3")
        client.close()
    return max(waits)


def costs(count: int) -> None:
    before = int(do("worker_kibibytes"))
    clients = [prepared(["SELECT repeat('x', 100000)"]) for _ in range(200)]
    memory = (int(do("worker_kibibytes")) - before) / len(clients)
    for client in clients:
        client.close()
    pooled, moved = longest_wait(6432, 50), longest_wait(6434, 50)
    print(f"an idle session with TLS: {memory:.0f} KiB")
    print(f"longest wait with 200 sessions: {moved:.2f} s, on the pooled port {pooled:.2f} s")
    expect(moved < float("inf"), True, "no error")
    if os.environ["STRICT"]:
        expect((memory <= 97, moved <= pooled + 0.5), (True, True), "the targets")


if __name__ == "__main__":
    globals()[sys.argv[1]](int(sys.argv[2]))
    print("passed")
