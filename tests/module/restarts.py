"""restarts.py BIN: sessions that come back on another run of their server. See answers.py."""
import os
import signal
import struct

import answers
import reporting_session
from answers import until
from reporting_session import POSITION, RISKS, Parts, Session, direct, prepared

# isort: split
from protocol_client import Client, message, parse, query
from session_states import Request, expect, outcome

OVERTAKEN = "55006"


def begin(*commands: str) -> None:
    reporting_session.PORT = answers.primary.port
    for command in commands:
        expect(answers.primary.own.ask(command), "", command)


def restart() -> None:
    answers.primary.stop("fast")
    answers.primary.start()
    answers.set_gate("open")


def pid_of(client: Client) -> int:
    return int(struct.unpack("!i", client.key[:4])[0])


def restored(parts: Parts, was_idle: bool = True) -> Session:
    session = Session()
    expect(session.restore(parts, was_idle), "")
    return session


def test_first_use_of_unlogged_table_closes_moved_session() -> None:
    begin(
        "CREATE UNLOGGED TABLE staging (n serial)",
        "CREATE TABLE parts (n int) PARTITION BY LIST (n)",
        "CREATE UNLOGGED TABLE part PARTITION OF parts DEFAULT",
        "CREATE FUNCTION staged() RETURNS bigint LANGUAGE plpgsql"
        " AS 'BEGIN RETURN count(*) FROM staging; END'",
    )
    parts = Session().parts
    expect(restored(parts).ask("SELECT count(*) FROM staging"), "0", "on the same run")
    restart()
    for sql in (
        "DELETE FROM t WHERE n NOT IN (TABLE staging)",
        "BEGIN; TABLE parts",
        "BEGIN; SELECT staged()",
        "BEGIN; COPY staging TO STDOUT",
        "INSERT INTO parts VALUES (1)",
    ):
        session = restored(parts)
        session.move()
        expect(outcome(lambda: session.ask(sql))[:5], "57P01", sql)
    session = restored(parts)
    expect(session.ask("SELECT count(*) FROM t"), "1")
    begin("CREATE UNLOGGED TABLE dropped ()")
    session.ask("BEGIN; SELECT 'dropped'::regclass")
    begin("DROP TABLE dropped")
    expect([session.ask(it) for it in ("COPY dropped TO STDOUT", "END")], ["42P01", ""])
    expect(session.ask("CREATE UNLOGGED TABLE own (n int PRIMARY KEY, more text)"), "")
    expect(session.ask("INSERT INTO own VALUES (1) RETURNING n"), "1")


def test_last_value_returns_only_to_idle_session() -> None:
    begin("CREATE TABLE orders (id int GENERATED ALWAYS AS IDENTITY)")
    parts = prepared(["INSERT INTO orders DEFAULT VALUES"] * 2).parts
    restart()
    expect(restored(parts).ask("SELECT lastval(), currval('orders_id_seq')"), "2|2")
    steps = (
        "CREATE TEMP TABLE own () ON COMMIT DROP; INSERT INTO orders DEFAULT VALUES",
        "DISCARD ALL",
    )
    expect(restored(prepared([*steps]).parts).ask("SELECT lastval()"), "55000")
    expect(restored(parts, was_idle=False).ask("SELECT lastval()"), "55000")


def test_rival_on_next_run_fails_the_restore() -> None:
    begin("CREATE DATABASE other")
    lock, shared = "SELECT pg_advisory_lock(1)", "SELECT pg_advisory_lock_shared(2, 3)"
    states = {sql: prepared([sql]).parts for sql in ("LISTEN a", lock, shared)}

    def after(*rivals: str) -> list[str]:
        restart()
        direct(database="other").ask("NOTIFY a; SELECT pg_advisory_xact_lock(1)")
        for sql in rivals:
            direct().ask(sql)
        return [Session().restore(parts) for parts in states.values()]

    harmless = "SELECT pg_advisory_xact_lock(0, 1), pg_advisory_xact_lock_shared(2, 3)"
    expect(after(harmless, "NOTIFY a; ROLLBACK"), ["", "", ""])
    expect(
        after("SELECT pg_notify('a', '')", "SELECT pg_try_advisory_xact_lock(2, 3)"),
        [OVERTAKEN, "", OVERTAKEN],
    )
    expect(after("SELECT pg_advisory_lock_shared(1); DISCARD ALL")[:2], ["", OVERTAKEN])


def test_listener_gets_last_notifications_of_shutdown() -> None:
    begin("CREATE TABLE sent (n int)")
    listeners = [prepared(["LISTEN a"]) for _ in range(10)]
    direct(options="-c synchronous_commit=local").send(
        query(
            "DO $$BEGIN FOR n IN 1..10000000 LOOP INSERT INTO sent VALUES (n);"
            " PERFORM pg_notify('a', n::text), pg_sleep(0.001); COMMIT; END LOOP; END$$"
        )
    )
    # The last commit waits for the standby, so it notifies only during the shutdown.
    until(lambda: answers.primary.own.ask("SELECT count(*) > 3 FROM sent") == "t", "the sender")
    with answers.Stall():
        last = "INSERT INTO sent VALUES (0); NOTIFY a, '0'"
        answers.Request(last).waits_for("SyncRep")
        postmaster = (answers.primary.data / "postmaster.pid").read_text().split()[0]
        os.kill(int(postmaster), signal.SIGINT)
        words = []
        for listener in listeners:
            while (answer := listener.receive())[0] != "!":
                continue
            words.append(answer[1])
    until(lambda: not (answers.primary.data / "postmaster.pid").exists(), "the stop")
    answers.primary.start()
    sent = set(answers.primary.own.ask("TABLE sent").split(","))
    expect("0" in sent and b"sr" in words, True, words)
    for listener, word in zip(listeners, words):
        expect(word == b"c" or set(listener.notifications) == sent, True, listener.notifications)


def test_process_id_of_login_reaches_moved_session() -> None:
    begin()
    session, other = prepared(["LISTEN a"]), direct()
    at_login = pid_of(session)
    session.move()
    session.move()
    session.send(query("SELECT pg_sleep(100)"))
    waits = f"SELECT wait_event FROM pg_stat_activity WHERE pid = {pid_of(session)}"
    until(lambda: other.ask(waits) == "PgSleep", "the query")
    expect(other.ask(f"SELECT pg_cancel_backend({at_login})"), "t")
    expect(session.results(), ["57014"])

    session.send(query("NOTIFY a"))
    while (answer := session.receive())[0] != "A":
        continue
    expect(struct.unpack_from("!i", answer[1])[0], at_login, "the sender")

    # Another session now has the ID that this one had on its last server.
    old, new = (struct.pack("!i", it) for it in (at_login, pid_of(other)))
    twin = restored({key: value.replace(old, new) for key, value in session.parts.items()})
    expect(direct().ask(f"SELECT pg_terminate_backend({pid_of(other)})"), "42P08")
    expect((other.ask("SELECT 1"), twin.ask("SELECT 1")), ("1", "1"))
    by_view = f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid = {pid_of(other)}"
    expect(direct().ask(by_view), "t")
    expect(
        (outcome(lambda: other.ask("SELECT pg_sleep(100)"))[:5], twin.ask("SELECT 1")),
        ("57P01", "1"),
    )


def test_chain_keeps_modes_of_lost_transaction() -> None:
    def lost(portal: str) -> Request:
        name = portal.encode() + b"\0"
        run = message("B", name + bytes(7)) + message("E", name + bytes(4))
        return parse("", "BEGIN /* spilo: lost */") + run

    begin()
    show = "SHOW transaction_isolation; SHOW transaction_read_only; SHOW transaction_deferrable"
    for modes in "ISOLATION LEVEL SERIALIZABLE READ ONLY DEFERRABLE", "":
        first = prepared([f"BEGIN {modes}"])
        for fails in False, True:
            session = prepared([lost(f"spilo.lost.{first.parts[RISKS, 0][1]}")])
            expect(fails and session.ask("SELECT 1"), fails and "40001")
            expect(session.ask(f"ROLLBACK AND CHAIN; {show}"), first.ask(show), modes)
    session = prepared([lost("spilo.lost")])
    expect([session.ask(it) for it in ("ROLLBACK AND CHAIN", "TABLE t")], ["25000", "40001"])
    expect(session.ask("ROLLBACK; SELECT 1"), "1")


def test_read_session_reports_position_before_its_rows() -> None:
    begin()
    reporting_session.PORT = answers.standby.port
    session = prepared(["BEGIN"], reports="2")
    end = answers.primary.own.ask("INSERT INTO t VALUES (7) RETURNING pg_current_wal_insert_lsn()")
    until(lambda: answers.standby.own.ask("SELECT n FROM t WHERE n = 7"), "the replay")
    session.send(query("SELECT n FROM t WHERE n = 7"))
    session.results(until="D")
    position = struct.unpack("!iiq", session.parts[POSITION, 0])[2]
    expect(position > int(end.split("/")[1], 16), True)
    begin("DELETE FROM t WHERE n = 7")


def test_login_trigger_leaves_no_state() -> None:
    begin()
    if int(direct().ask("SHOW server_version_num")) < 170000:
        return
    parts = Session().parts
    begin(
        "CREATE SEQUENCE logins; CREATE FUNCTION greet() RETURNS event_trigger LANGUAGE plpgsql AS"
        " $$BEGIN PERFORM nextval('logins'), pg_advisory_lock_shared(8); LISTEN greetings;"
        " CREATE TEMP TABLE greeted (); EXECUTE 'PREPARE greeting AS SELECT'; END$$;"
        " CREATE EVENT TRIGGER greet ON login EXECUTE FUNCTION greet()"
    )
    session = restored(parts)
    begin("DROP EVENT TRIGGER greet")
    for sql, answer in (
        ("SELECT lastval()", "55000"),
        ("SELECT pg_advisory_unlock_shared(8)", "f"),
        ("SELECT pg_listening_channels()", ""),
        ("TABLE greeted", "42P01"),
        ("EXECUTE greeting", "26000"),
    ):
        expect(session.ask(sql), answer, sql)
    expect(session.obstacle(), "")


answers.run_tests(globals(), "wal_retrieve_retry_interval=50ms")
