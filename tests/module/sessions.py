#!/usr/bin/python3
"""sessions.py PORT STEPS: checks the module's reports and restores."""
import os
import random
import struct
import sys

from reporting_session import LOCKS, POSITION, RESTORED, SETTINGS, Session
from reporting_session import direct, prepared, restore_request

# isort: split
import session_states as states
from protocol_client import SYNC, execute, parse
from session_states import expect, outcome


def states_move_or_are_named() -> None:
    def is_possible(steps: object) -> bool:
        """PostgreSQL 19 has only standard strings."""
        return version < 190000 or states.OLD_STRINGS not in str(steps)

    version = int(direct().ask("SHOW server_version_num"))
    tables = (states.MOVED + states.LOST, "app"), (states.MOVED_AS_SUPERUSER, "boss")
    for table, user in tables:
        for steps, ask, answer in (row for row in table if is_possible(row[0])):
            session = prepared(steps, user=user)
            session.move()
            session.move()  # a restored state is reported in full
            expect(outcome(lambda: session.ask(ask)), answer, str(steps)[:500])
            session.close()
    for steps, reason in (row for row in states.CLOSED if is_possible(row[0])):
        expect(prepared(steps).obstacle(), reason, str(steps)[:500])
    for sql, reason in (
        ("LOAD 'auto_explain'", "loaded_library"),
        ("SELECT pg_create_physical_replication_slot('a', false, true)", "extension_state"),
        ("SET spilo.stateless_libraries = 'a, plother'; SELECT traps.other()", ""),
        ("SELECT count(pg_advisory_lock(7, n)) FROM generate_series(1, 1001) n", "too_large"),
    ):
        expect(prepared([sql], user="boss").obstacle(), reason, sql)


def defaults_of_the_login_stay() -> None:
    boss = direct(user="boss")
    boss.ask("CREATE ROLE early LOGIN; ALTER ROLE early SET app.tenant = 1")
    boss.ask("ALTER ROLE early SET work_mem = '5MB'")
    session = prepared(["SET work_mem = '6MB'"], user="early")
    names = "app.tenant work_mem search_path timezone jit jit_above_cost lock_timeout bytea_output"
    ask = "; ".join(f"SHOW {name}" for name in names.split())
    before = session.ask(ask)

    boss.ask("ALTER ROLE early RESET ALL")
    for name, value in zip(names.split()[1:], "7777 v2 'Asia/Tokyo' false 1.5 9999 escape".split()):
        expect(boss.ask(f"ALTER ROLE early SET {name} = {value}"), "")
    for _ in range(2):
        session.move()
        expect(session.ask(ask), before)
    expect(session.ask("RESET ALL; " + ask), before.replace("6MB", "5MB"))


def statements_survive_new_oids() -> None:
    """pg_upgrade changes the OIDs of collations, and of the types in information_schema."""
    word = "information_schema.sql_identifier"
    sql = f"SELECT $1::{word}, 'b' COLLATE ucs_basic, 'c' COLLATE traps.own"
    boss = direct(user="boss")
    expect(boss.ask('CREATE COLLATION traps.own FROM "C"'), "")
    session = prepared([parse("s", sql) + parse("", sql)])
    oids = boss.ask(f"SELECT '{word}'::regtype::oid, 'traps.own'::regcollation::oid")
    for oid in map(int, oids.split("|")):
        for key, value in session.parts.items():
            session.parts[key] = value.replace(struct.pack("!i", oid), struct.pack("!i", oid + 1))
    for _ in range(2):
        session.move()
    expect(session.ask(execute("s", "a") + execute("", "a")), "a|b|c,a|b|c")


def reports_are_few_and_private() -> None:
    client = direct()
    client.send(parse("s", "SELECT enter('a', 'b')") + execute("s") + SYNC)
    expect("".join(client.receive()[0] for _ in range(5)), "12DCZ", "a client gets no report")
    expect(client.ask("SET spilo.reports = 1"), "55P02")
    expect(client.ask(restore_request({(LOCKS, 0): b"nonsense"})), "", "nor a restore")

    session = prepared(["SELECT set_config('a.b', 'local', true)", parse("s", "TABLE games")])
    before = session.reports
    session.ask(execute("s"))
    for sql in "SELECT 1", "BEGIN; SET a.b = 'undone'", "ROLLBACK":
        session.ask(sql)
    session.ask("SELECT set_config('a.b', 'local', true)")
    expect(session.reports, before, "an unchanged state")
    session.ask("SELECT traps.define('dynamic_library_path', '/secret')")
    expect(session.obstacle(), "privileged_setting")
    expect([it for it in session.parts.values() if b"secret" in it or b"local" in it], [])
    session.ask("RESET ALL")
    expect(session.obstacle(), "")


def restores_have_no_privilege() -> None:
    for sql in "SET log_statement = 'ddl'", "SET ROLE postgres", "SET SESSION AUTHORIZATION clerk":
        parts = prepared([sql], user="boss").parts
        settings = parts[SETTINGS, 0]
        if "AUTHORIZATION" not in sql:
            settings = Session().parts[SETTINGS, 0][:4] + settings[4:]
        expect(Session().ask(restore_request({(SETTINGS, 0): settings})), "42501", sql)

    holder = prepared(["SELECT pg_advisory_lock(9)", "LISTEN a", "PREPARE p AS TABLE tenants"])
    expect(Session().ask(restore_request(holder.parts)), "55P03", "a lock has one holder")
    late = prepared(["SELECT 1"])
    expect(late.ask(restore_request(holder.parts)), "", "only a new session is restored")
    holder.ask(parse("s", "SHOW work_mem") + parse("", "SELECT $1::text, 2"))

    # A damaged state gives an error or some other state, and never a crash.
    chance = random.Random(1)
    del holder.parts[LOCKS, 0]
    for _ in range(150):
        key = chance.choice(sorted(holder.parts))
        value = bytearray(holder.parts[key])
        value[chance.randrange(len(value))] = chance.choice([0, 1, 23, 255])
        session = Session()
        session.ask(restore_request(holder.parts | {key: bytes(value)}))
        session.ask("EXECUTE s; EXECUTE p")
        session.close()
    expect(holder.ask("SELECT 1"), "1")


def positions_have_timelines() -> None:
    def outcome_at(major: int, timeline: int, position: int) -> bytes:
        session = Session("2")
        session.ask(
            restore_request({(POSITION, 0): struct.pack("!iiq", major, timeline, position)})
        )
        return session.parts[RESTORED, 0]

    major, timeline, now = struct.unpack("!iiq", Session("2").parts[POSITION, 0])
    history = direct(user="boss").ask("SELECT pg_read_file('pg_wal/00000002.history')")
    fork = int(history.split()[1].split("/")[1], 16)
    expect((timeline, fork < now), (2, True))
    for position, wanted in (
        ((major, 2, now), b"d"),
        ((major, 2, now + (1 << 30)), b"b"),
        ((major, 1, fork), b"d"),
        ((major, 1, fork + 8), b"b"),  # the session has seen WAL that this server will never have
        ((major, 3, fork), b"b"),
        ((major - 1, 7, now + (1 << 30)), b"d"),
        ((major + 1, 1, 0), b"b"),
    ):
        expect(outcome_at(*position), wanted, position)


def random_sessions_are_equal() -> None:
    sessions = [Session() for _ in range(20)]
    states.compare_random_sessions(
        int(os.environ.get("SEED", "1")),
        int(sys.argv[2]),
        direct,
        dict(enumerate(sessions)),
        lambda: [session.move() for session in sessions],  # type: ignore[func-returns-value]
    )


for check in (
    states_move_or_are_named,
    defaults_of_the_login_stay,
    statements_survive_new_oids,
    reports_are_few_and_private,
    restores_have_no_privilege,
    positions_have_timelines,
    random_sessions_are_equal,
):
    check()
    print("ok:", check.__name__.replace("_", " "))
