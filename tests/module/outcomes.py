#!/usr/bin/python3
"""outcomes.py PORT: compares the module's markers with the answers that the requests really got."""
import os
import signal
import struct
import time

from reporting_session import COMMITTING, POSITION, REPLAY, RISKS, SERVER, SETTINGS, VERDICT
from reporting_session import Session, prepared, restore_request

# isort: split
from protocol_client import FLUSH, SYNC, Closed, execute, parse, query
from session_states import Request, expect, outcome

UNSETTLED, UNCONFIRMED, UNMARKED, HAS_EFFECTS, ACTED_OUTSIDE = 1, 2, 4, 8, 16


def run(*texts: str) -> bytes:
    return b"".join(parse("", text) + execute("") for text in texts)


def verdict_on(session: Session, request: Request) -> str:
    """Returns the kind of the request's marker. Its tail must be that of the real answer."""
    major, _, since = struct.unpack("!iiq", session.parts[POSITION, 0])
    question = struct.pack("!iqq", major, since, session.requests) + session.parts[SERVER, 0][16:]
    session.send(query(request) if isinstance(request, str) else request + SYNC)
    answers = []
    while (answer := session.receive())[0] != "Z":
        if answer[0] not in "NSAE~":
            answers.append(answer[0].encode() + answer[1])

    judge = Session()
    expect(judge.ask(restore_request({(VERDICT, 0): question})), "", request)
    verdict = judge.parts[VERDICT, 0]
    judge.close()
    if not verdict:
        return "none"
    number, kind, reports, sent, length = struct.unpack_from("!qciqi", verdict)
    expect((number, len(verdict)), (session.requests - 1, 25 + length), request)
    expect(reports <= session.reports, True, request)
    if kind == b"f":
        expect(verdict[25:], b"".join(answers[sent:]), request)
    if kind == b"e":
        expect(b"".join(answers[sent:]).startswith(verdict[25:]), True, request)
    return str(kind.decode())


def markers_tell_the_outcome() -> None:
    session = prepared(["CREATE TABLE ruled (n int)"])
    insert = "INSERT INTO marks VALUES (1)"
    cases: list[tuple[Request, str]] = [
        ("CREATE TABLE marks (n int)", "f"),
        ("SELECT 1", "none"),
        (insert + ";  ", "f"),
        (f"{insert}; {insert}, (2) RETURNING n", "f"),
        ("; ".join([insert] * 40), "f"),
        (f"{insert}; SELECT 1 / 0", "none"),
        ("UPDATE marks SET n = 3 WHERE n = 2", "f"),
        ("WITH d AS (DELETE FROM marks WHERE n = 3 RETURNING n) SELECT * FROM d, d e", "f"),
        ("SELECT * FROM marks FOR UPDATE", "f"),
        ("CREATE TABLE copied AS TABLE marks", "f"),
        (f"EXPLAIN ANALYZE {insert}", "f"),
        (f"PREPARE p AS {insert}; EXECUTE p", "f"),
        (f"DO $$ BEGIN {insert}; END $$", "f"),
        (f"DO $$ BEGIN {insert}; COMMIT; {insert}; END $$", "f"),
        (f"DO $$ BEGIN {insert}; COMMIT; PERFORM 1 / 0; END $$", "p"),
        (f"BEGIN; {insert}; COMMIT; SELECT 1", "p"),
        (f"BEGIN; {insert}; ROLLBACK", "none"),
        (f"BEGIN; {insert}", "none"),
        ("COMMIT AND CHAIN", "p"),
        (insert, "none"),
        ("END", "f"),
        (run(insert), "f"),
        (run(*[insert] * 100), "f"),
        (run(insert + " RETURNING n"), "f"),
        (run("BEGIN", insert, "COMMIT"), "e"),
        (run("BEGIN", insert, "COMMIT", insert), "f"),
        (run("BEGIN", insert, "COMMIT", "SELECT 1 / 0"), "e"),
        ("NOTIFY news", "f"),
        ("CREATE RULE tells AS ON INSERT TO ruled DO ALSO NOTIFY news", "f"),
        ("INSERT INTO ruled VALUES (1), (2)", "f"),
        ("SELECT pg_notify('news', '')", "f"),
        (f"BEGIN; {insert}; PREPARE TRANSACTION 'a'", "f"),
        (f"BEGIN; {insert}; PREPARE TRANSACTION 'a'", "none"),
        ("COMMIT PREPARED 'a'", "f"),
        ("BEGIN; PREPARE TRANSACTION 'b'", "f"),
        (run("ROLLBACK PREPARED 'b'"), "e"),
        ("COPY marks TO PROGRAM 'cat >/dev/null'", "o"),
        ("SELECT pg_cancel_backend(0)", "o"),
        ("BEGIN; SELECT pg_cancel_backend(0)", "o"),
        ("COMMIT", "o"),
        ("CREATE EXTENSION postgres_fdw", "f"),
        (
            "DO $$ BEGIN EXECUTE format('CREATE SERVER own FOREIGN DATA WRAPPER postgres_fdw OPTIONS"
            " (host ''127.0.0.1'', port %L, dbname ''postgres'')',"
            " current_setting('port')); END $$",
            "f",
        ),
        ("CREATE USER MAPPING FOR boss SERVER own", "f"),
        ("CREATE TABLE parts (n int) PARTITION BY LIST (n)", "f"),
        (
            "CREATE FOREIGN TABLE far PARTITION OF parts DEFAULT SERVER own"
            " OPTIONS (table_name 'marks')",
            "f",
        ),
        ("TABLE far", "none"),
        ("INSERT INTO far VALUES (1)", "o"),
        ("INSERT INTO parts VALUES (1)", "o"),
        ("WITH moved AS (DELETE FROM far RETURNING n) TABLE moved", "o"),
        ("COPY parts FROM '/dev/null'", "none"),
        ("COPY (VALUES (1)) TO PROGRAM 'cat >one'", "o"),
        ("COPY parts FROM 'one'", "o"),
        ("TRUNCATE parts; SELECT 1 / 0", "o"),
        ("CREATE EXTENSION file_fdw; CREATE SERVER files FOREIGN DATA WRAPPER file_fdw", "f"),
        ("CREATE FOREIGN TABLE file (n int) SERVER files OPTIONS (filename 'one')", "f"),
        ("CREATE FOREIGN TABLE job (n int) SERVER files OPTIONS (program 'echo 1')", "f"),
        ("TABLE file", "none"),
        ("TABLE job", "o"),
        ("SELECT traps.unknown(0)", "none"),
        (insert, "f"),
    ]
    for request, kind in cases:
        expect(verdict_on(session, request), kind, request)


def settings_are_reported_before_their_commit() -> None:
    session = prepared(["SET work_mem = '5MB'; SET jit = off; SET a.kept = 'x'"])
    for changes in (
        "SET a.b = 'new'",
        "SET LOCAL a.rest = 'local'",
        "SET a.b = 'newer'; SET LOCAL a.b = 'local'; SET LOCAL work_mem = '6MB'",
        "RESET a.b; SET LOCAL jit = on; SET LOCAL a.kept = 'y'; SET LOCAL ROLE postgres",
        "SET jit = on; SET LOCAL jit = off",
        "SET ROLE postgres",
    ):
        expect(session.ask(f"BEGIN; {changes}; INSERT INTO marks VALUES (1); COMMIT"), "")
        expect(session.parts.pop((COMMITTING, 0)), session.parts[SETTINGS, 0], changes)
    session.ask("BEGIN; SET LOCAL a.b = 'local'; INSERT INTO marks VALUES (1); COMMIT")
    expect((COMMITTING, 0) in session.parts, False, "an unchanged state")


def risks_are_reported() -> None:
    def risks(*requests: Request, reports: str = "1") -> int:
        session = prepared(list(requests), reports=reports)
        session.close()
        return session.parts.get((RISKS, 0), b"\0")[0]

    insert = "INSERT INTO marks VALUES (1)"
    expect(risks("BEGIN", "SET a.b = 1", insert), 0)
    expect(risks("BEGIN", "SELECT pg_try_advisory_lock(77)"), UNSETTLED)
    expect(risks("SET a.b = 1; COMMIT; BEGIN"), UNSETTLED)
    expect(risks("SET a.b = 1; COMMIT; BEGIN", "END"), 0)
    # The WAL writer could flush this commit before a slow backend reports it.
    admin = Session()
    wal_writer = int(admin.ask("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'"))
    os.kill(wal_writer, signal.SIGSTOP)
    try:
        expect(risks("SET synchronous_commit = off", insert), UNCONFIRMED)
    finally:
        os.kill(wal_writer, signal.SIGCONT)
    expect(risks("BEGIN", "TABLE job", "SELECT 1") & ACTED_OUTSIDE, ACTED_OUTSIDE)
    expect(risks("BEGIN", "TABLE job", "END") & ACTED_OUTSIDE, 0)
    expect(risks("SELECT 1", reports="2"), UNMARKED)
    expect(risks(insert, "SELECT 1", reports="2"), UNMARKED | HAS_EFFECTS)


def replays_have_no_effects() -> None:
    no_replay, row_locks, quiet = 2, 4, 8
    insert, count = "INSERT INTO marks VALUES (1)", "SELECT count(*) FROM marks"
    forbidden = [
        "LOCK marks",
        "SELECT pg_try_advisory_xact_lock(1)",
        "SELECT pg_export_snapshot()",
        "CREATE TEMP TABLE t () ON COMMIT DROP",
        "TABLE job",
        f"{insert}; COMMIT AND CHAIN",
        f"{insert}; PREPARE TRANSACTION 'never'",
    ]
    facts = dict.fromkeys([*forbidden[:-1], "SET spilo.replay = off"], no_replay) | {insert: 0}
    facts |= {"TABLE marks FOR KEY SHARE": row_locks, "SET TRANSACTION READ ONLY": quiet}
    for request, wanted in facts.items():
        session = prepared(["BEGIN", request])
        expect(session.parts[RISKS, 0][2], 1 | wanted, request)
        session.ask("ROLLBACK")
        expect(session.parts[RISKS, 0][2], 1, request)
        session.close()

    def replay(batches: int, executes: int, *requests: Request) -> str:
        session = Session()
        session.close()
        expect(
            session.restore(session.parts | {(REPLAY, 0): struct.pack("!ii", batches, executes)}),
            "",
        )
        return [outcome(lambda: session.ask(request)) for request in requests][-1][:5]

    before = (observer := Session()).ask(count)
    # This database has had other work.
    for request in *forbidden, "TABLE marks FOR UPDATE":
        expect(replay(2, 0, "BEGIN", request), "40001", request)
    batch = run("BEGIN") + run(insert) + run("COMMIT")
    expect(replay(0, 3, batch), "40001")
    expect(observer.ask(count), before)
    expect((replay(2, 0, "BEGIN", insert, "COMMIT"), replay(0, 2, batch)), ("", ""))
    expect(observer.ask(count), str(int(before) + 2))


def lost_transactions_never_commit() -> None:
    begin = run("BEGIN /* spilo: lost */")
    cases: list[tuple[list[Request], list[str]]] = [
        (["SELECT 1", "COMMIT"], ["40001", "40001"]),
        ([run("COMMIT")], ["40001"]),
        (["TABLE made_there", "ROLLBACK TO s", "ROLLBACK"], ["40001", "40001", ""]),
        (["DEALLOCATE ALL", "PREPARE TRANSACTION 'c'"], ["", "40001"]),
        (["ROLLBACK; SELECT 1"], ["1"]),
    ]
    for steps, answers in cases:
        session = prepared([begin])
        expect([session.ask(step) for step in steps], answers, steps)
        expect(session.ask("SELECT 2"), "2", steps)


def positions_are_ends_of_records() -> None:
    """The next primary discards a record of which it has only the first pages."""
    session = prepared(["INSERT INTO marks VALUES (1)"])
    before = struct.unpack("!iiq", session.parts[POSITION, 0])[2]
    session.ask("SELECT pg_switch_wal()")
    after = struct.unpack("!iiq", session.parts[POSITION, 0])[2]
    expect((after >= before > 0, after % (16 << 20) != 0), (True, True), (before, after))


def unconfirmed_commits_get_no_tag() -> None:
    """This check stops the server."""
    internal = {"spilo.internal": "on"}
    admin = Session(**internal)

    def wait_for(question: str) -> None:
        deadline = time.monotonic() + 100
        while admin.ask(question) != "t":
            expect(time.monotonic() < deadline, True, question)

    admin.ask("ALTER SYSTEM SET synchronous_standby_names = 'absent'")
    admin.ask("SELECT pg_reload_conf()")
    wait_for("SELECT current_setting('synchronous_standby_names') = 'absent'")
    session = Session(**internal)  # by now, the postmaster has signalled each process
    admin.ask("CHECKPOINT")  # the checkpointer makes the setting apply to commits
    session.ask("BEGIN; INSERT INTO marks VALUES (1)")
    session.send(run("COMMIT") + FLUSH)
    wait_for("SELECT 'SyncRep' IN (SELECT wait_event FROM pg_stat_activity)")
    postmaster = admin.ask("SELECT split_part(pg_read_file('postmaster.pid'), E'\\n', 1)")
    os.kill(int(postmaster), signal.SIGINT)

    kinds = ""
    try:
        while True:
            kinds += session.receive()[0]
    except Closed:
        expect(("C" in kinds, "!" in kinds), (False, True), kinds)


for check in (
    markers_tell_the_outcome,
    settings_are_reported_before_their_commit,
    risks_are_reported,
    replays_have_no_effects,
    lost_transactions_never_commit,
    positions_are_ends_of_records,
    unconfirmed_commits_get_no_tag,
):
    check()
    print("ok:", check.__name__.replace("_", " "))
