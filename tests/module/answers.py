"""answers.py BIN: what a client gets from a primary with the module whose standby confirms nothing.

The servers run without an agent. PG_BIN names PostgreSQL's programs; ONLY selects tests by name.
"""
import contextlib
import os
import pwd
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, Union, cast

sys.path.insert(0, str(Path(__file__).parents[1] / "router"))
from protocol_client import SYNC, Client, Closed, execute, message, parse, query  # noqa: E402

PROGRAMS = Path(os.environ["PG_BIN"])
WORK = Path(tempfile.mkdtemp(prefix="spilo-answers-"))
ACCOUNT = pwd.getpwnam("postgres") if os.getuid() == 0 else None
os.environ.update(PGUSER="postgres", PGPASSWORD="unused")


def run(program: str, *arguments: object) -> bytes:
    user: Any = {"user": ACCOUNT.pw_uid, "group": ACCOUNT.pw_gid} if ACCOUNT else {}
    command = [str(PROGRAMS / program), *map(str, arguments)]
    return bytes(subprocess.check_output(command, cwd=WORK, **user))


def until(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + 50
    while not condition():
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(0.01)


class Server:
    running: list["Server"] = []

    def __init__(self, name: str, settings: list[str], source: "Server | None" = None) -> None:
        self.data = WORK / name
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        if source:
            upstream = f"host=127.0.0.1 port={source.port} application_name={name}"
            run("pg_basebackup", "-NR", "-c", "fast", "-D", name, "-U", "postgres", "-d", upstream)
        else:
            run("initdb", "-N", "-A", "trust", "-U", "postgres", "-D", name)
        with open(self.data / "postgresql.conf", "a") as file:
            file.write(f"port={self.port}\nunix_socket_directories=''\nfsync=off\n")
            file.write("listen_addresses='127.0.0.1'\nshared_buffers=16MB\nautovacuum=off\n")
            file.write("\n".join(["max_prepared_transactions=2", *settings, ""]))
        self.start()
        self.running.append(self)

    def start(self) -> None:
        module = f"--shared_preload_libraries={WORK}/module.so"
        run("pg_ctl", "-D", self.data, "-l", f"{self.data}.log", "-o", module, "start")
        self.own = self.client(options="-c spilo.internal=on -c synchronous_commit=local")

    def starts(self) -> bool:
        with contextlib.suppress(subprocess.CalledProcessError):
            self.start()
            return True
        return False

    def stop(self, mode: str = "immediate") -> None:
        run("pg_ctl", "-D", self.data, "-m", mode, "stop")

    def client(self, **startup: str) -> Client:
        return Client("127.0.0.1", self.port, tls="off", **startup)


class Request:
    """A request of a new session, whose answer is read later."""

    def __init__(self, request: "str | bytes", **startup: str) -> None:
        self.client = primary.client(**startup)
        self.pid = struct.unpack("!i", self.client.key[:4])[0]
        self.client.send(query(request) if isinstance(request, str) else request)

    def waits_for(self, event: str) -> "Request":
        question = f"SELECT wait_event FROM pg_stat_activity WHERE pid = {self.pid}"
        until(lambda: primary.own.ask(question) == event, f"a wait for {event}")
        return self

    def cancel(self) -> None:
        self.client.cancel()
        status = Path(f"/proc/{self.pid}/status")
        until(lambda: "ShdPnd:\t0000000000000000" in status.read_text(), "the signal")

    def terminate(self) -> None:
        primary.own.ask(f"SELECT pg_terminate_backend({self.pid})")

    def answer(self) -> str:
        """The types of the messages up to ReadyForQuery, and the SQLSTATE of an error."""
        found = ""
        try:
            while (answer := self.client.receive())[0] != "Z":
                found += answer[0]
                if answer[0] in "EN":
                    found += answer[1].split(b"\0C")[1][:5].decode()
        except Closed as end:
            return f"{found} closed {end.args[0]}"
        self.client.close()
        return found


class Stall:
    """The standby confirms nothing meanwhile."""

    def __enter__(self) -> None:
        question = "SELECT pid FROM pg_stat_replication WHERE sync_state = 'sync'"
        until(lambda: primary.own.ask(question), "the standby")
        assert Request("SELECT 1").answer() == "TDC"
        self.sender = int(primary.own.ask(question))
        os.kill(self.sender, signal.SIGSTOP)

    def __exit__(self, *_: object) -> None:
        os.kill(self.sender, signal.SIGCONT)


def set_gate(state: str, number: int = 0) -> None:
    assert primary.own.ask(f"SET spilo.gate = '{state} {number or time.monotonic_ns()}'") == ""


def lease_expires() -> Request:
    """Reads until a read waits. Returns that request."""
    return Request("DO 'BEGIN LOOP PERFORM pg_sleep(0.01) FROM t; END LOOP; END'").waits_for(
        "Extension"
    )


def expect(request: Request, *answers: str) -> None:
    got = request.answer()
    assert got in answers, f"got {got!r} instead of {answers}"


def test_cancel_leaves_commit_waiting() -> None:
    set_gate("open")
    for name in "ab":
        primary.own.ask(f"BEGIN; INSERT INTO t VALUES (NULL); PREPARE TRANSACTION '{name}'")
    insert = "INSERT INTO t VALUES (NULL)"
    cases: list[tuple[Union[str, bytes], str]] = [
        (insert, "C"),
        (parse("", insert) + execute("") + SYNC, "12C"),
        (f"BEGIN; {insert}; COMMIT", "CCC"),
        ("COMMIT PREPARED 'a'", "C"),
        ("ROLLBACK PREPARED 'b'", "C"),
        (f"BEGIN; {insert}; COMMIT; SELECT pg_sleep(100)", "CCCE57014"),
        (f"DO 'BEGIN {insert}; COMMIT; PERFORM pg_sleep(100); END'", "E57014"),
    ]
    for sql, answer in cases:
        with Stall():
            request = Request(sql).waits_for("SyncRep")
            request.cancel()
            request.waits_for("SyncRep")
        expect(request, answer)
    with Stall():
        request = Request(f"BEGIN; {insert}; PREPARE TRANSACTION 'a'").waits_for("SyncRep")
        request.cancel()
    expect(request, "CCC")
    primary.own.ask("ROLLBACK PREPARED 'a'")


def test_cancel_is_no_error_of_committed_transaction() -> None:
    for commit in "COMMIT", "COMMIT AND CHAIN":
        request = Request("BEGIN; INSERT INTO t VALUES (NULL)", options="-c synchronous_commit=off")
        assert request.client.results() == []
        with Stall():
            lease_expires().terminate()
            request.client.send(query(commit))
            request.waits_for("Extension").cancel()
        expect(request, "C")


def test_timeout_ends_committing_loop() -> None:
    loop = "DO 'BEGIN LOOP INSERT INTO t VALUES (NULL); COMMIT; END LOOP; END'"
    for _ in range(10):
        expect(Request(loop, options="-c statement_timeout=30"), "E57014")


def test_failed_commit_prepared_leaves_session_cancellable() -> None:
    request = Request("BEGIN; SAVEPOINT s; COMMIT PREPARED 'none'")
    assert request.client.results() == ["25001"]
    request.client.send(query("ROLLBACK TO s; SELECT pg_sleep(100)"))
    request.waits_for("PgSleep").cancel()
    expect(request, "CTE57014")


# Each statement has begun before the lease expires, and has its result only afterwards.
LOCK = "pg_advisory_xact_lock_shared(1)"
Case = tuple[Union[str, bytes], str, str]  # the request, its messages so far, and its answer
LATE_ANSWERS: list[Case] = [
    (f"SELECT {LOCK}, 'old'", "T", "TDC"),
    (f"SELECT FROM t WHERE {LOCK}::text = 'no row'", "T", "TC"),
    (f"COPY (SELECT {LOCK}, 'old') TO STDOUT", "H", "HdcC"),
    (f"SELECT 1 / length({LOCK}::text)", "T", "TE22012"),
    (f"INSERT INTO t SELECT length({LOCK}::text)", "", "E23505"),
    (f"DO $$BEGIN PERFORM {LOCK}; RAISE NOTICE 'old'; END$$", "", "N00000C"),
    (message("F", struct.pack("!ihhhiqh", 3090, 1, 1, 1, 8, 1, 0)), "", "V"),
]


def hold_late_answers(end: Callable[[Request], object]) -> Iterable[tuple[Request, Case]]:
    primary.own.ask("SELECT pg_advisory_lock(1)")
    requests = [Request(sql).waits_for("advisory") for sql, _, _ in LATE_ANSWERS]
    with Stall():
        reader = lease_expires()
        primary.own.ask("SELECT pg_advisory_unlock(1)")
        for request in requests:
            end(request.waits_for("Extension"))
        reader.cancel()
        expect(reader, "E57014")
        for request in requests if end is not id else []:
            request.client.input.peek(1)  # the wait ends before the standby returns
    return zip(requests, LATE_ANSWERS)


def test_answers_wait_for_standby() -> None:
    for request, (_, _, answer) in hold_late_answers(id):
        expect(request, answer)


def test_cancel_discards_answer() -> None:
    for request, (_, before, _) in hold_late_answers(Request.cancel):
        expect(request, before + "E57014")


def test_termination_discards_answer() -> None:
    for request, (_, before, _) in hold_late_answers(Request.terminate):
        expect(request, before + " closed 57P01", before + " closed none")


def test_cancel_is_no_error_of_foreign_commit() -> None:
    primary.own.ask(
        "CREATE EXTENSION postgres_fdw;"
        " CREATE SERVER f FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1',"
        f" port '{primary.port}', options '-c spilo.internal=on -c synchronous_commit=off');"
        " CREATE USER MAPPING FOR postgres SERVER f;"
        " CREATE FOREIGN TABLE f (n int) SERVER f OPTIONS (table_name 't');"
        " SELECT pg_advisory_lock(1)"
    )
    request = Request(f"INSERT INTO f SELECT 4 + length({LOCK}::text)").waits_for("advisory")
    with Stall():
        lease_expires().terminate()
        primary.own.ask("SELECT pg_advisory_unlock(1)")
        until(lambda: primary.own.ask("SELECT n FROM t WHERE n = 4"), "the foreign commit")
        request.waits_for("Extension").cancel()
    expect(request, "C")


def test_timeout_ends_wait_and_nothing_runs() -> None:
    with Stall():
        reader = lease_expires()
        options = "-c statement_timeout=50 -c synchronous_commit=off"
        for sql in "INSERT INTO t VALUES (9)", "UPDATE t SET n = n WHERE false", "SELECT 1":
            expect(Request(sql, options=options), "E57014")
        assert primary.own.ask("SELECT n FROM t WHERE n = 9") == ""
        assert int(primary.own.ask("SHOW spilo.gate_wait")) > 100
        assert standby.client().ask("SELECT 1") == "1"
        reader.terminate()
    until(lambda: primary.own.ask("SHOW spilo.gate_wait") == "0", "the confirmation")


def test_only_latest_command_of_superuser_opens_gate() -> None:
    primary.own.ask("CREATE ROLE plain LOGIN")
    assert primary.client(user="plain").ask(f"SET spilo.gate = 'open {2**62}'") == "42501"
    assert primary.client().ask("SET spilo.internal = on") == "55P02"
    set_gate("open", 1)
    with Stall():
        lease_expires().terminate()
        request = Request("SELECT 1").waits_for("Extension")
        set_gate("open")
        expect(request, "TDC")


def test_idle_server_writes_no_probe() -> None:
    assert Request("SELECT 1").answer() == "TDC"
    begin = primary.own.ask("SELECT pg_current_wal_insert_lsn()")
    primary.own.ask("SELECT pg_sleep(0.6)")
    primary.own.ask("INSERT INTO t VALUES (NULL)")
    end = primary.own.ask("SELECT pg_current_wal_flush_lsn()")
    records = run("pg_waldump", "-p", primary.data / "pg_wal", "-s", begin, "-e", end)
    assert b"COMMIT" in records and b"NOOP" not in records


def retries(row: int) -> tuple[Request, Request]:
    insert = f"INSERT INTO t VALUES ({row})"
    return Request(insert + " ON CONFLICT DO NOTHING"), Request(insert)


def test_terminated_commit_stays_invisible() -> None:
    set_gate("open")
    with Stall():
        first = Request("INSERT INTO t VALUES (1)").waits_for("SyncRep")
        requests = [request.waits_for("transactionid") for request in retries(1)]
        first.terminate()
        expect(first, " closed none")
        first.waits_for("SyncRep")
        expect(Request("SELECT FROM t WHERE n = 1"), "TC")
    expect(requests[0], "C")
    expect(requests[1], "E23505")
    first.waits_for("")  # the process ends after its commit


def test_terminated_commit_prepared_stays_invisible() -> None:
    set_gate("open")
    primary.own.ask("BEGIN; INSERT INTO t VALUES (5); PREPARE TRANSACTION 'a'")
    with Stall():
        first = Request("COMMIT PREPARED 'a'").waits_for("SyncRep")
        first.terminate()
        expect(first, " closed none")
        expect(Request("SELECT FROM t WHERE n = 5"), "TC")
        expect(Request("COMMIT PREPARED 'a'"), "E55000")
    until(lambda: primary.client().ask("COMMIT PREPARED 'a'") == "42704", "the commit")


def test_sequence_value_waits_for_its_record() -> None:
    set_gate("open")
    take = "SELECT nextval('s1')"
    primary.own.ask("CREATE SEQUENCE s1; CREATE SEQUENCE s2")
    expect(Request("SELECT nextval('s2')"), "TDC")
    with Stall():
        first = Request(take).waits_for("SyncRep")
        cases = {
            take: "TDC",
            f"BEGIN; {take}; SELECT txid_current(); COMMIT": "CTDCTDCC",
            f"BEGIN; SAVEPOINT a; {take}; ROLLBACK TO a; COMMIT": "CCTDCCC",
            f"BEGIN; {take}; ROLLBACK": "CTDCC",
            f"{take}; SELECT 1 / 0": "TDCE22012",
            f"BEGIN; DECLARE c CURSOR FOR {take}; FETCH c; ROLLBACK": "CCTDCC",
        }
        requests = [Request(sql).waits_for("Extension") for sql in cases]
        cancelled = Request(take).waits_for("Extension")
        cancelled.cancel()
        expect(cancelled, "TDE57014")
        expect(Request("SELECT nextval('s2')"), "TDC")
        expect(Request("SELECT max(last_value) FROM pg_sequences"), "TDC")
        expect(Request(take, options="-c synchronous_commit=local"), "TDC")
    for request, answer in zip([first, *requests], ["TDC", *cases.values()]):
        expect(request, answer)


def test_wait_for_sequence_ends_when_primary_commits_alone() -> None:
    set_gate("open")
    primary.own.ask("CREATE SEQUENCE s3")
    with Stall():
        primary.own.ask("SELECT nextval('s3')")
        request = Request("SELECT nextval('s3')").waits_for("Extension")
        primary.own.ask("ALTER SYSTEM SET synchronous_standby_names = ''")
        primary.own.ask("SELECT pg_reload_conf()")
        expect(request, "TDC")
    primary.own.ask("ALTER SYSTEM RESET synchronous_standby_names")
    primary.own.ask("SELECT pg_reload_conf()")
    until(lambda: primary.own.ask("SELECT sync_state FROM pg_stat_replication") == "sync", "sync")
    primary.own.ask("CHECKPOINT")  # the checkpointer makes the setting apply to commits


def test_router_session_signals_and_notifies_without_standby() -> None:
    def risks(request: Request) -> int:
        """Those of the last report."""
        found = 0
        while (answer := request.client.receive())[0] != "Z":
            assert answer[0] != "E", answer
            if answer[0] == "~" and answer[1][-16] == 11:
                found = answer[1][-3]
        return found

    set_gate("open")
    router, has_effects = {"spilo.reports": "1"}, 8
    signal_sql, program = "SELECT pg_cancel_backend(0)", "COPY t TO PROGRAM 'cat >/dev/null'"
    with Stall():
        assert risks(Request(signal_sql, **router)) == has_effects
        for sql in "NOTIFY a", "SELECT pg_notify('a', '')", signal_sql, program:
            request = Request(sql, options="-c synchronous_commit=local", **router)
            assert risks(request) == has_effects, sql
        notify = Request("NOTIFY a", **router).waits_for("SyncRep")
        copy = Request(program, **router).waits_for("Extension")
    assert (risks(notify), risks(copy)) == (0, 0)


def test_retry_beside_killed_postmaster_gets_no_answer() -> None:
    expect(Request("INSERT INTO t VALUES (NULL)"), "C")
    set_gate("open")
    with Stall():
        first = Request("INSERT INTO t VALUES (3)").waits_for("SyncRep")
        retry = Request(
            "DO $$BEGIN RAISE NOTICE 'runs';"
            " WHILE NOT EXISTS (SELECT FROM t WHERE n = 3) LOOP END LOOP;"
            " INSERT INTO t VALUES (3) ON CONFLICT DO NOTHING; END$$"
        )
        retry.client.results(until="N")
        os.kill(int((primary.data / "postmaster.pid").read_text().split()[0]), signal.SIGKILL)
        answers = first.answer(), retry.answer()
    until(primary.starts, "the end of the old processes")
    assert all(answer.startswith(" closed") for answer in answers), answers


def test_retry_after_crash_waits() -> None:
    set_gate("open")
    assert Request("SELECT 1").answer() == "TDC"
    standby.stop()
    first = Request("INSERT INTO t VALUES (2)").waits_for("SyncRep")
    set_gate("closed")
    reader = lease_expires()
    primary.stop()
    expect(first, "N57P01 closed none", "N57P02 closed none")
    expect(reader, "N57P01 closed none", "N57P02 closed none")
    primary.start()
    set_gate("open")
    reader = Request("SELECT FROM t WHERE n = 2").waits_for("Extension")
    requests = [request.waits_for("Extension") for request in retries(2)]
    standby.start()
    expect(reader, "TDC")
    until(lambda: primary.own.ask("SELECT sync_state FROM pg_stat_replication") == "sync", "sync")
    expect(Request("INSERT INTO t VALUES (NULL)"), "C")
    expect(requests[0], "C")
    expect(requests[1], "E23505")


def test_reads_fail_only_after_interrupted_commits() -> None:
    def restart() -> None:
        primary.stop("fast")
        primary.start()
        set_gate("open")

    expect(Request("INSERT INTO t VALUES (NULL)"), "C")
    standby.stop()
    restart()
    expect(Request("SELECT FROM t WHERE n = 6"), "TC")

    first = Request("INSERT INTO t VALUES (6)").waits_for("SyncRep")
    first.terminate()
    expect(first, " closed none")
    restart()  # the shutdown ends the wait
    restart()
    primary.own.ask("ALTER SYSTEM SET spilo.hold_consumers = on")  # as in a synchronous mode
    (primary.data / "standby.signal").touch()
    restart()
    on_standby = Request("SELECT FROM t WHERE n = 6").waits_for("Extension")
    on_standby.cancel()
    expect(on_standby, "E57014")
    primary.stop("fast")
    (primary.data / "standby.signal").unlink()
    primary.start()
    set_gate("open")
    reader, error = Request("SELECT FROM t WHERE n = 6"), Request("TABLE unknown")
    for request in reader, error:
        kind, body = request.client.receive()
        assert kind == "E" and b"57P03" in body and b"spilo.internal=on" in body, body
    assert primary.own.ask("SELECT n FROM t WHERE n = 6") == "6"

    standby.start()
    until(lambda: primary.client().ask("SELECT n FROM t WHERE n = 6") == "6", "the standby")
    standby.stop()
    restart()
    expect(Request("SELECT FROM t WHERE n = 6"), "TDC")
    standby.start()


def test_subscription_confirms_what_standby_has() -> None:
    publisher = Server("publisher", ["wal_level=logical"])
    publisher.own.ask("CREATE TABLE s (n int); CREATE PUBLICATION p FOR TABLE s")
    primary.own.ask("CREATE TABLE s (n int)")
    source = f"host=127.0.0.1 port={publisher.port} user=postgres dbname=postgres"
    primary.own.ask(f"CREATE SUBSCRIPTION s CONNECTION '{source}' PUBLICATION p")
    until(lambda: primary.own.ask("SELECT srsubstate FROM pg_subscription_rel") in "sr", "the copy")
    worker = "SELECT wait_event FROM pg_stat_activity JOIN pg_stat_subscription USING (pid)"
    with Stall():
        end = publisher.own.ask("INSERT INTO s VALUES (1) RETURNING pg_current_wal_insert_lsn()")
        confirmed = f"SELECT bool_or(confirmed_flush_lsn > '{end}') FROM pg_replication_slots"
        until(lambda: "SyncRep" in primary.own.ask(worker), "the worker's wait")
        assert publisher.own.ask(confirmed) == "f"
    until(lambda: publisher.own.ask(confirmed) == "t", "the confirmation")
    until(lambda: standby.own.ask("SELECT n FROM s") == "1", "the row on the standby")


def run_tests(tests: dict[str, Any], *further_settings: str) -> None:
    global primary, standby
    try:
        if ACCOUNT:
            os.chown(WORK, ACCOUNT.pw_uid, ACCOUNT.pw_gid)
        major = run("postgres", "--version").split()[2].decode().replace("rc", ".").split(".")[0]
        shutil.copy(f"{sys.argv[1]}/spilo-module-{major}.so", WORK / "module.so")
        # Logging a duration handles interrupts between a commit and its answer.
        settings = ["synchronous_standby_names=standby", "log_min_duration_statement=0"]
        primary = Server("primary", [*settings, *further_settings])
        primary.own.ask("CREATE TABLE t (n int UNIQUE); INSERT INTO t VALUES (0)")
        standby = Server("standby", [], primary)
        for name, test in list(tests.items()):
            if name.startswith("test_") and os.environ.get("ONLY", "") in name:
                set_gate("closed")
                print(name, flush=True)
                test()
    except BaseException:
        for log in WORK.glob("*.log"):
            print(*log.read_text().splitlines()[-12:], sep="\n")
        raise
    finally:
        for server in Server.running:
            if (server.data / "postmaster.pid").exists():
                server.stop()
        shutil.rmtree(WORK)


primary = standby = cast(Server, None)  # run_tests() starts them
if __name__ == "__main__":
    run_tests(globals(), "wal_retrieve_retry_interval=50ms")
