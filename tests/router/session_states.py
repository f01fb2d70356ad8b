"""States of a session, for the tests of the router and of the server module.

They need the objects of session_objects.sql.
"""
import random
from typing import Callable

from protocol_client import SYNC, Client, Closed, execute, message, parse, query

Request = str | bytes


def expect(got: object, wanted: object, what: object = "") -> None:
    if got != wanted:
        raise AssertionError(f"{what!r}: got {got!r}, but wanted {wanted!r}")


def outcome(action: Callable[[], object]) -> str:
    try:
        return str(action())
    except Closed as closed:
        return " ".join(closed.args)


SET_BY_BIND = parse("", "SELECT set_config($1, $2, false)") + execute("", "app.tenant", "2")
COUNT_LOCK = "SELECT pg_advisory_unlock({0}), pg_advisory_unlock({0}), pg_advisory_unlock({0})"
DECLARE = "BEGIN; DECLARE c CURSOR FOR SELECT 7"
COMMIT = parse("commit", "COMMIT") + execute("commit")  # keeps the unnamed statement
REDECLARE = b"".join(
    parse("", sql) + execute("") for sql in ("BEGIN", "DECLARE c CURSOR FOR SELECT 8")
)
FETCH = parse("f", "FETCH c")
IN_TOKYO = parse("", "SET LOCAL timezone = 'Asia/Tokyo'") + execute("")
MIDNIGHT = parse("s", "SELECT timestamptz '2027-01-01' = '2027-01-01 00:00+09'")
BATCH = "BEGIN; CREATE TEMP TABLE batch ON COMMIT DROP AS SELECT 5"
NEW_BATCH = b"".join(parse("", sql) + execute("") for sql in BATCH.split("; "))
# In SJIS, the second byte of this character is a backslash.
SJIS_NAME = "\u8868".encode("sjis")
SJIS_BIND = message("B", b"\0" + SJIS_NAME + bytes(7)) + message("E", bytes(5))
SJIS_SHOW = "SELECT current_setting(U&'a.\\8868') = U&'\\8868'"
OLD_STRINGS = "SET escape_string_warning = off; SET standard_conforming_strings = off"
KEEP_NUMBER = "SELECT enter('n', nextval('numbers')::text)"
# What a session does, what it asks after a move, and the answer.
MOVED: list[tuple[list[Request], Request, str]] = [
    (["SET work_mem = '7MB'", "SET search_path = ''"], "SHOW work_mem; SHOW search_path", '7MB,""'),
    (["BEGIN; SET work_mem = '7MB'; ROLLBACK"], "SHOW work_mem", "4MB"),
    (["SET default_transaction_read_only = on"], "DELETE FROM games WHERE false", "25006"),
    (["SET client_encoding = latin1", "SET a.b = U&'\\00e4'"], "SHOW a.b", "ä"),
    (["SET search_path = traps, pg_catalog", "SET a.b = 1"], "SHOW a.b", "1"),
    (["SET ROLE clerk"], "SELECT current_user, session_user", "clerk|app"),
    (["SET app.tenant = 1"], "SELECT secret FROM tenants", "one"),
    ([SET_BY_BIND], "SELECT secret FROM tenants", "two"),
    (["SELECT enter('tenant', '3')"], "SELECT secret FROM tenants", "three"),
    (["DO $$BEGIN PERFORM set_config('do.x', 'y', false); END$$"], 'SHOW "do".x', "y"),
    (["SELECT set_config('a.' || 'b', '1', false)"], "SHOW a.b", "1"),
    (["TABLE traps.entry"], "SELECT context('view')", "v"),
    (["INSERT INTO visits VALUES (2)"], "SELECT secret, context('default') FROM tenants", "two|d"),
    ([parse("", "SELECT $1::telling") + execute("", "x")], "SELECT context('domain')", "x"),
    (["SELECT query_to_xml('TABLE traps.entry', true, true, '')"], "SHOW app.view", "v"),
    (["SELECT traps.define('a.b', 'c')"], "SHOW a.b", "c"),
    (["UPDATE pg_settings SET setting = 77 WHERE name = 'work_mem'"], "SHOW work_mem", "77kB"),
    (["SET random_page_cost = 1.23456789", "SET a.b = 1", "RESET ALL"], "SHOW a.b", ""),
    (
        ["SET a.b = 1", "DISCARD ALL", "SET a.c = 2"],
        "SELECT current_setting('a.b'); SHOW a.c",
        ",2",
    ),
    (["SET a.b = 1; SELECT 1 / 0"], "SELECT current_setting('a.b', true) = ''", "t"),
    (["SELECT set_config('a.' || 'b', '1', true)"], "SELECT current_setting('a.b') = ''", "t"),
    (["SET a.c = 1", "BEGIN; SET LOCAL a.b = 1; END"], "SELECT current_setting('a.b') = ''", "t"),
    (["UPDATE widens SET a = 1"], "SELECT context('clause') = '', context('none')", "t|NULL"),
    ([";".join(f"SET a.b{n} = {n}" for n in range(1001))], "SHOW a.b1000", "1000"),
    (
        ["SET client_encoding = sjis", "SELECT set_config(U&'a.\\8868', U&'\\8868', false)"],
        SJIS_SHOW,
        "t",
    ),
    (["SET client_encoding = sjis", message("P", SJIS_NAME + b"\0SELECT 6\0\0\0")], SJIS_BIND, "6"),
    (["SET spilo.reports = 0", "RESET spilo.reports", "SET a.b = 1"], "SHOW a.b", "1"),
    (["UPDATE games SET seed = 1"], "SELECT 1", "1"),
    ([parse("s", "SELECT $1::int + 1")], execute("s", "1"), "2"),
    ([parse("", "SELECT $1::int + 2")], execute("", "1"), "3"),
    ([parse("", "SELECT 1"), "SELECT 2"], execute(""), "26000"),
    ([parse("", "SELECT nonsense")], "SELECT 1", "1"),
    ([parse("", "SELECT nonsense") + query("SELECT 2")], "SELECT 1", "1"),
    ([parse("", "SELECT 1"), parse("", "SELECT nonsense")], execute(""), "26000"),
    ([parse("", "SELECT 4"), execute("none") + parse("", "SELECT 5")], execute(""), "4"),
    ([parse("s", "SELECT 4"), parse("s", "SELECT 5")], execute("s"), "4"),
    ([parse("s", "SELECT 4"), execute("none") + message("C", b"Ss\0")], execute("s"), "4"),
    ([parse("s", ""), parse("t", "SHOW work_mem")], execute("s") + execute("t"), "4MB"),
    ([parse("s", "TABLE widens"), "ALTER TABLE widens ALTER a TYPE real"], execute("s"), "0A000"),
    ([parse("s", "TABLE games"), "SET search_path = ''"], execute("s"), "42P01"),
    ([BATCH, parse("s", "TABLE batch"), "COMMIT"], NEW_BATCH + execute("s") + COMMIT, "5"),
    ([OLD_STRINGS, parse("s", "SELECT length('\\n')"), "RESET ALL"], execute("s"), "1"),
    ([IN_TOKYO + MIDNIGHT], IN_TOKYO + execute("s"), "t"),
    ([DECLARE, FETCH, "COMMIT"], REDECLARE + execute("f") + COMMIT, "8"),
    ([DECLARE, FETCH, parse("e", "EXECUTE f"), "COMMIT"], execute("e"), "34000"),
    ([DECLARE, parse("f", ';/* /* a */ */ -- b\nfetch"c"'), "COMMIT"], execute("f"), "34000"),
    ([DECLARE, parse("", "FETCH c"), COMMIT], execute(""), "34000"),
    (["PREPARE p (int) AS SELECT $1 + 3"], "EXECUTE p (1)", "4"),
    (
        [
            "SET a.b = 1; PREPARE p AS SELECT 1; DEALLOCATE p; PREPARE p AS SELECT 2; SET a.b = 3",
            "SET a.b = 4",
        ],
        "EXECUTE p; SHOW a.b",
        "2,4",
    ),
    (["DO $$BEGIN EXECUTE 'PREPARE p AS SELECT 9'; END$$"], "EXECUTE p", "9"),
    (["BEGIN; PREPARE p AS SELECT 8; ROLLBACK"], execute("p"), "8"),
    (["PREPARE p AS SELECT 1", "DEALLOCATE p"], "EXECUTE p", "26000"),
    (['LISTEN "a ""b"'], "SELECT pg_listening_channels()", 'a "b'),
    (["BEGIN; LISTEN a; ROLLBACK; LISTEN b"], "SELECT pg_listening_channels()", "b"),
    (["SELECT pg_advisory_lock(-6), 1 / (random() * 0)::int"], COUNT_LOCK.format(-6), "t|f|f"),
    (["SELECT pg_advisory_lock(-5), pg_advisory_lock(-5)"], COUNT_LOCK.format(-5), "t|t|f"),
    (["SELECT pg_advisory_lock_shared(-1, 2)"], "SELECT pg_advisory_unlock_shared(-1, 2)", "t"),
    (["CREATE TEMP TABLE t ()", "DROP TABLE t"], "SELECT 1", "1"),
    (["BEGIN; CREATE TEMP TABLE t (); ROLLBACK"], "SELECT 1", "1"),
    (["DECLARE c CURSOR WITH HOLD FOR SELECT 1", message("C", b"Pc\0")], "FETCH c", "34000"),
    (["SELECT dblink_get_connections()"], "SELECT 1", "1"),
    (["SELECT traps.same('a')"], "SELECT 1", "1"),
    ([KEEP_NUMBER], "SELECT lastval() = context('n')::int", "t"),
    (
        [KEEP_NUMBER, "SELECT nextval('others')"],
        "SELECT currval('numbers')::text = context('n')",
        "t",
    ),
    ([KEEP_NUMBER], "SELECT nextval('numbers') = lastval(), lastval() > context('n')::int", "t|t"),
    ([KEEP_NUMBER, "DISCARD SEQUENCES"], "SELECT lastval()", "55000"),
    ([KEEP_NUMBER], "SELECT currval('others')", "55000"),
]
# State whose use fails after a move.
LOST: list[tuple[list[Request], Request, str]] = [
    ([KEEP_NUMBER, "BEGIN; SELECT nextval('numbers'); ROLLBACK"], "SELECT lastval()", "55000"),
    ([parse("", "SELECT 1 -- " + "x" * (5 << 20))], execute(""), "26000"),
]
# What a session does, and the reason for which it is closed.
CLOSED: list[tuple[list[Request], str]] = [
    (["CREATE TEMP TABLE t ()"], "temporary_objects"),
    (["CREATE TYPE pg_temp.t AS ()", "BEGIN; DROP TYPE t; ROLLBACK"], "temporary_objects"),
    (["DECLARE c CURSOR WITH HOLD FOR SELECT 1", "SELECT 1"], "held_cursor"),
    (["SELECT setseed(0.5)"], "random_seed"),
    (["BEGIN; SET LOCAL seed = 0.5; ROLLBACK"], "random_seed"),
    (["SET spilo.move = off"], "opted_out"),
    ([parse("s", "SELECT '" + "x" * (5 << 20) + "'")], "too_large"),
    (["SELECT set_config('a.b', repeat('x', 5 << 20), false) IS NULL"], "too_large"),
    ([OLD_STRINGS + "; PREPARE p AS SELECT '\\n'"], "statement"),
    (["INSERT INTO staging VALUES (1)"], "unlogged_table"),
    (["INSERT INTO parted VALUES (1)"], "unlogged_table"),
    (["TRUNCATE staging"], "unlogged_table"),
    (["SELECT count(*) FROM staging"], "unlogged_table"),
    (["SELECT dblink_connect('nonsense')"], "extension_state"),
    (["SELECT traps.other()"], "extension_state"),
    (["SELECT traps.other_definer()"], "extension_state"),
    (["SELECT traps.reseed(0.5)"], "random_seed"),
    (["SELECT traps.unknown(0)"], "extension_state"),
    (["SELECT traps.weak(true)"], "extension_state"),
    (["DO LANGUAGE plother 'BEGIN END'"], "extension_state"),
    (["SELECT traps.define('session_replication_role', 'replica')"], "privileged_setting"),
]


def hidden_setting(change: str) -> tuple[list[Request], Request, str]:
    """A superuser makes a setting, and takes a role that may neither make nor read it."""
    return (
        ["SET dynamic_library_path = '$libdir:/x'", *change.split("; ")],
        "SELECT session_user, current_user; RESET SESSION AUTHORIZATION; RESET ROLE; "
        "SHOW dynamic_library_path",
        ("app" if "SESSION" in change else "boss") + "|clerk,$libdir:/x",
    )


MOVED_AS_SUPERUSER = [
    hidden_setting("SET ROLE clerk"),
    hidden_setting("SET SESSION AUTHORIZATION app; SET ROLE clerk"),
]

# ---- random sessions ----------------------------------------------------------------------------

CANCELLED = "traps.await_cancel()"
STATE = """SELECT session_user, current_user, current_setting('work_mem'),
  current_setting('timezone'), ARRAY(SELECT secret FROM public.tenants ORDER BY 1),
  ARRAY(SELECT current_setting(p || '.s' || n, true)
    FROM unnest('{app,bound}'::text[]) p, generate_series(0, 2) n ORDER BY p, n),
  ARRAY(SELECT (name, statement, parameter_types, from_sql)::text FROM pg_prepared_statements
    ORDER BY 1),
  ARRAY(SELECT pg_listening_channels() ORDER BY 1),
  ARRAY(SELECT (objid, mode)::text FROM pg_locks
    WHERE locktype = 'advisory' AND pid = pg_backend_pid() ORDER BY 1),
  EXISTS (SELECT FROM pg_cursors WHERE is_holdable) OR to_regclass('pg_temp.t') IS NOT NULL"""


def random_request(chance: random.Random, session: int) -> Request:
    name, value = f"s{chance.randrange(3)}", str(chance.randrange(1, 9))
    lock = f"({session}, {chance.randrange(2)})"
    kind = chance.choice(["", "_shared"])
    close = message("C", f"S{name}\0".encode())
    if chance.random() < 0.01:
        return chance.choice(["CREATE TEMP TABLE t ()", "DECLARE h CURSOR WITH HOLD FOR SELECT"])
    requests: list[Request] = [
        f"SET work_mem = '{value}MB'",
        f"SET app.{name} = {value}",
        f"SET LOCAL app.{name} = {value}; SELECT 1",
        f"SET app.{name} = {value}; SELECT 1 / 0",
        f"SET timezone = 'Etc/GMT+{value}'",
        chance.choice([f"RESET app.{name}", "RESET ALL", "RESET ROLE", "DISCARD ALL"]),
        chance.choice(["SET ROLE clerk", "SAVEPOINT a", "ROLLBACK TO a", "DEALLOCATE ALL"]),
        f"SELECT enter('{name}', '{value}')",
        f"INSERT INTO visits VALUES ({value})",
        f"SELECT enter('{name}', 'x'), pg_advisory_lock{lock}, {CANCELLED}",
        f"DO $$BEGIN SET app.{name} = {value}; COMMIT; RESET work_mem; PERFORM 1 / 0; END$$",
        f"DECLARE c CURSOR FOR SELECT enter('{name}', '{value}'); FETCH c",
        parse("", "SELECT set_config($1, $2, false)") + execute("", f"bound.{name}", value),
        parse(name, f"SELECT $1::int + {value}, context('{name}')"),
        parse(name, "SELECT secret FROM tenants WHERE id <= $1 ORDER BY id"),
        close + parse(name, f"SELECT $1::int / {value}") + execute(name, value),
        parse("", f"SELECT $1::int * {value}"),
        execute(name, value),
        execute("", value),
        message("D", f"S{name}\0".encode()) + execute(name, value) + execute("", value),
        parse("", "SELECT 1 / $1::int") + execute("", "0") + parse(name, "SELECT $1::int"),
        close,
        f"PREPARE {name} (int) AS SELECT $1 - {value}",
        f"SET app.{name} = 0; PREPARE {name} (int) AS SELECT $1 % 3; EXECUTE {name} ({value})",
        f"EXECUTE {name} ({value})",
        f"DEALLOCATE {name}",
        f"{chance.choice(['LISTEN', 'UNLISTEN'])} {name}",
        f"SELECT pg_advisory_lock{kind}{lock}",
        f"SELECT pg_advisory_unlock{kind}{lock}",
    ]
    return chance.choice(requests)


def random_step(chance: random.Random, session: int) -> list[Request]:
    """Requests that are sent at once, and leave no transaction open."""
    requests = [random_request(chance, session) for _ in range(chance.choice([1, 1, 2, 4]))]
    if chance.random() < 0.3:
        return ["BEGIN", *requests, chance.choice(["COMMIT", "COMMIT", "ROLLBACK"])]
    return requests


def play(client: Client, step: list[Request]) -> str:
    """Returns the answers, and the state after them."""
    client.on_warning = lambda text: client.cancel() if text == "ready" else None
    answers, pipeline = [], []
    for left, request in enumerate(step, 1 - len(step)):
        pipeline.append(query(request) if isinstance(request, str) else request + SYNC)
        # PostgreSQL can send two signals for one cancel, so no request follows at once.
        if left == 0 or (isinstance(request, str) and CANCELLED in request):
            client.send(b"".join(pipeline))
            answers += [client.results() for _ in pipeline]
            pipeline = []
    state = client.ask(parse("state", STATE) + execute("state") + message("C", b"Sstate\0"))
    return f"{answers} {state}"


def compare_random_sessions(
    seed: int,
    steps: int,
    direct: Callable[[], Client],
    clients: dict[int, Client],
    move: Callable[[], object],
) -> None:
    """The same steps give the same answers directly, and with a move after each."""
    chance, count = random.Random(seed), len(clients)
    scripts = [[random_step(chance, n) for _ in range(steps)] for n in range(count)]
    wanted = []
    for script in scripts:
        client = direct()
        wanted.append([play(client, step) for step in script])
        client.ask("DISCARD ALL")
        client.close()

    for at in range(steps):
        for n, client in list(clients.items()):
            got = outcome(lambda: play(client, scripts[n][at]))
            where = (seed, n, scripts[n][: at + 1])
            # The last column of the state tells whether the session could not move.
            if at > 0 and wanted[n][at - 1].endswith("|t"):
                expect(got[:5], "57P01", where)
                del clients[n]
            else:
                expect(got, wanted[n][at], where)
        if at + 1 < steps:
            move()
    print(f"{len(clients)} of {count} random sessions made all {steps - 1} moves")
    for client in clients.values():
        client.close()
