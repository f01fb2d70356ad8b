"""Requests that a crash interrupts, and what their clients may get. See crash_objects.sql."""
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Optional

from protocol_client import FLUSH, SYNC, execute, message, parse, query, texts
from session_states import Request


class At(Enum):
    """Where a request is at the crash."""

    MUTED = auto()  # it has ended, but each packet of its answer is dropped
    BLOCKED = auto()  # it waits in pause()
    APPLYING = auto()  # a standby has its first commit, and the primary waits for the replay
    UNSENT = auto()  # only the primary has its first commit
    OUTAGE = auto()  # the client sends it right after the crash
    LATER = auto()  # the client sends it when the next primary is ready


Outcomes = dict[str, str]


@dataclass
class Case:
    """`outcomes` maps a pattern for the answers to the effects that the database then has.

    An answer is its rows, tags, other types of messages, and status; or its error and status.
    """

    at: At
    requests: list[Request]
    outcomes: Outcomes
    before: list[Request] = field(default_factory=list)
    begun: Optional[tuple[bytes, str]] = None  # a part of a request, and the message to wait for
    cancelled: bool = False
    ends: Optional[bool] = False  # whether the session ends. After 08007 it may always end
    then: Optional[tuple[Request, str]] = None  # for a session that goes on


OWNER = "<owner>"  # stands for a name of the session's own
ADDED = "INSERT 0 1"
ROLLED_BACK, FAILED = "40001,I", "40001,E"
COMMITTED = "08007 [^,]*commit[^,]*,[IE]"
PARTLY = "08007 [^,]*(?:part|outside)[^,]*,[IE]"
UNKNOWN = "08007 [^,]*,[IE]"
CLOSED = "closed (?:57P01|08006)"


def add(value: object) -> str:
    return f"INSERT INTO marks VALUES ({value})"


def extended(sql: str, name: str = "") -> bytes:
    """As drivers send a statement, but without the Sync."""
    bind = message("B", texts("", name) + bytes(6))
    return parse(name, sql) + bind + message("D", b"P\0") + message("E", bytes(5))


def block(*statements: str) -> str:
    return f"DO $$BEGIN {'; '.join(statements)}; END$$"


OPEN: list[Request] = ["BEGIN", add(1), "SAVEPOINT s"]
LOST = [*OPEN, "SELECT random()"]  # its replay gives another answer
PREPARE, COMMIT_PREPARED = f"PREPARE TRANSACTION '{OWNER}'", f"COMMIT PREPARED '{OWNER}'"
PREPARED: list[Request] = ["BEGIN", add(1), PREPARE]
RANDOM_ROW = add("(random() * 1e9)::int") + " RETURNING n"
BATCH = extended(add(1)) + extended(add(2)) + SYNC
BATCH_ANSWER = f"1,2,n,{ADDED},1,2,n,{ADDED},I"
TWO_COMMITS = f"BEGIN; {add(1)}; COMMIT; {add('pause(2)')}"
TWO_COMMITS_ANSWER = f"BEGIN,{ADDED},COMMIT,{ADDED},I"
COPY, COPY_END = query("COPY marks (n) FROM STDIN"), message("d", b"2\n") + message("c")
COPY_BEGUN = COPY + message("d", b"1\n"), "G"
PAUSE = "SELECT pause(1)"
BLOCKER = "pg_stat_activity WHERE application_name = 'blocker'"
MAKE_TABLE = f"CREATE TABLE made.{OWNER} ()"
MAKE_INDEX = f"CREATE INDEX CONCURRENTLY {OWNER} ON made.{{}} (n)"


def idle_sessions() -> list[Case]:
    def closed(*before: Request) -> Case:
        return Case(At.LATER, [add(1)], {CLOSED: ""}, [*before], ends=True)

    failed_commit = "40001,[IE]"
    return [
        Case(At.LATER, [add(2)], {f"{ADDED},I": "1 2"}, [add(1)]),
        Case(At.LATER, [add(2)], {FAILED: ""}, LOST),
        Case(At.LATER, ["COMMIT"], {failed_commit: ""}, LOST),
        Case(At.LATER, ["ROLLBACK"], {"ROLLBACK,I|40001,[IE]": ""}, LOST),
        Case(At.LATER, [PREPARE], {failed_commit: ""}, LOST),
        # PDO hides the error of its DEALLOCATE, and takes the tag ROLLBACK for a success.
        Case(At.LATER, ["DEALLOCATE none", "COMMIT"], {f"{FAILED},{failed_commit}": ""}, LOST),
        Case(At.LATER, [add(2)], {FAILED: ""}, [*LOST, add("change(1)")]),
        # A rollback keeps a prepared statement.
        Case(
            At.LATER,
            [add(2)],
            {FAILED: ""},
            [*LOST, parse("late", "SELECT 7")],
            then=(execute("late"), "7"),
        ),
        # The client has the tag, but only the Sync commits.
        Case(At.LATER, [SYNC], {ROLLED_BACK: ""}, begun=(extended(add(1)) + FLUSH, "C")),
        Case(At.LATER, [COPY_END], {ROLLED_BACK: ""}, begun=COPY_BEGUN, ends=True),
        Case(
            At.LATER,
            ["ROLLBACK AND CHAIN; SHOW transaction_isolation; SHOW transaction_read_only; END"],
            {"ROLLBACK,T,repeatable read,SHOW,T,on,SHOW,COMMIT,I": ""},
            ["BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY", "SELECT random()"],
        ),
        Case(
            At.LATER,
            ["SELECT lastval() > 0"],
            {"T,t,SELECT 1,I": ""},
            ["SELECT nextval('made.tickets')"],
        ),
        Case(At.LATER, ["COMMIT"], {"closed 08007": ""}, [*OPEN, "SELECT run_program()"]),
        Case(
            At.OUTAGE, ["COMMIT"], {f"{PARTLY}|closed 08007": ""}, [*OPEN, "SELECT run_program()"]
        ),
        closed("LISTEN news"),
        closed("SELECT pg_advisory_lock(1)"),
        closed("CREATE TEMP TABLE t ()"),
        Case(
            At.LATER,
            [add(1)],
            {f"{CLOSED}|(?:40001|57P01),[IE]": ""},
            ["BEGIN", "SELECT pg_advisory_lock(2)"],
            ends=True,
        ),
    ]


def open_transactions() -> list[Case]:
    def replayed(requests: list[Request], answer: str, effects: str, *before: Request) -> Case:
        return Case(At.LATER, [*requests, "COMMIT"], {f"{answer},COMMIT,I": effects}, [*before])

    def lost(*before: Request, effects: str = "") -> Case:
        return Case(At.LATER, ["COMMIT"], {"40001,I": effects}, [*before], ends=None)

    old = parse("old", "SELECT 5")
    renamed = execute("old") + message("C", b"Sold\0") + parse("old", "SELECT 6")
    cursor = "DECLARE c CURSOR FOR SELECT generate_series(1, 3)"
    # Only the replay commits: the session `blocker` has ended with the first server.
    commits_later = f"SELECT 1 / (1 - count(*)) FROM {BLOCKER}; {add(2)}; COMMIT; BEGIN"
    return [
        replayed([add(2)], f"{ADDED},T", "1 2", *OPEN),
        replayed(["ROLLBACK TO s"], "ROLLBACK,T", "1", *OPEN, add(2), "SELECT 1 / 0"),
        replayed(
            [add(2)], f"{ADDED},T", "1 2", "BEGIN", add("change(1)"), block("RAISE NOTICE ''")
        ),
        replayed([execute("old") + SYNC], "2,6,SELECT 1,T", "", old, "BEGIN", renamed),
        replayed(["FETCH c"], "T,2,FETCH 1,T", "", "BEGIN", cursor, "FETCH c"),
        replayed(
            ["SHOW transaction_isolation"],
            "T,serializable,SHOW,T",
            "",
            "BEGIN ISOLATION LEVEL SERIALIZABLE",
            "COPY (SELECT 1) TO STDOUT",
        ),
        Case(
            At.LATER,
            [COPY_END, "COMMIT"],
            {"COPY 2,T,COMMIT,I": "1 2"},
            ["BEGIN"],
            begun=COPY_BEGUN,
        ),
        Case(
            At.LATER,
            [extended(add(1)) + extended("COMMIT") + SYNC],
            {f"1,2,n,{ADDED},1,2,n,COMMIT,I": "1"},
            begun=(extended("BEGIN") + FLUSH, "C"),
        ),
        lost(*OPEN, "LOCK made.payments IN ROW SHARE MODE"),
        lost(*OPEN, "SELECT pg_advisory_xact_lock(5)"),
        lost(*OPEN, "CREATE TEMP TABLE t () ON COMMIT DROP"),
        lost(*OPEN, "SET LOCAL spilo.replay = off"),
        lost(*OPEN, "SELECT repeat('x', 1100000)"),
        lost(*OPEN, "SELECT FROM made.scratch"),
        lost(*OPEN, "COMMIT AND CHAIN", add(2), effects="1"),
        lost(*OPEN, commits_later),
    ]


def uncommitted_requests(may_fail: bool) -> list[Case]:
    def repeated(at: At, request: Request, answer: str, effects: str = "1") -> Case:
        return Case(at, [request], {answer: effects} | ({ROLLED_BACK: ""} if may_fail else {}))

    pipeline = {f"{ADDED},I,{ADDED},I,{ADDED},I": "1 2 3"}
    transaction = {f"BEGIN,{ADDED},T,{ADDED},T,COMMIT,I": "1 2"}
    none_of_it = {"40001,E,(?:40001|25P02),E,40001,[IE]": ""}
    after_rollback = {f"{FAILED},ROLLBACK,I,{ADDED},I": "3"}
    replayed = {f"{ADDED},T,{ADDED},T,COMMIT,I": "1 2 3"} | (none_of_it if may_fail else {})
    if may_fail:
        pipeline[f"{ADDED},I,{ROLLED_BACK},{ADDED},I"] = "1 3"
        pipeline[f"{ADDED},I,{ROLLED_BACK},{ROLLED_BACK}"] = "1"
        transaction |= none_of_it | {f"{ROLLED_BACK},{ROLLED_BACK},{ROLLED_BACK}": ""}
    long_result = "SELECT repeat('x', 999 + CASE n WHEN 200 THEN pause(1) ELSE 1 END)"
    long_result += " FROM generate_series(1, 200) n"
    wide_rows = "SELECT repeat('x', CASE n WHEN 2 THEN pause(1) ELSE 1100000 END)"
    wide_rows += " FROM generate_series(1, 2) n"
    return [
        repeated(At.OUTAGE, add(1), f"{ADDED},I"),
        repeated(At.BLOCKED, add("pause(1)"), f"{ADDED},I"),
        repeated(At.BLOCKED, PAUSE, "T,1,SELECT 1,I", ""),
        repeated(At.BLOCKED, extended(add("pause(1)"), "late") + SYNC, f"1,2,n,{ADDED},I"),
        repeated(At.BLOCKED, add("change(1) * pause(1)"), f"{ADDED},I"),
        repeated(At.BLOCKED, f"NOTIFY news; {add('pause(1)')}", f"NOTIFY,{ADDED},I"),
        repeated(At.MUTED, "SELECT 5", "T,5,SELECT 1,I", ""),
        repeated(At.MUTED, f"{add(1)}; SELECT 1 / 0", "22012,I", ""),
        Case(At.BLOCKED, [add(1), add("pause(2)"), add(3)], pipeline),
        Case(At.BLOCKED, [f"BEGIN; {add('pause(1)')}", add(2), "COMMIT"], transaction),
        Case(At.BLOCKED, [add("pause(2)"), add(3), "COMMIT"], replayed, OPEN),
        Case(At.BLOCKED, [add("pause(2)")], {FAILED: ""}, LOST),
        Case(At.BLOCKED, [add("pause(2)"), add(3), "COMMIT"], none_of_it, LOST),
        Case(At.BLOCKED, [add("pause(2)"), "ROLLBACK", add(3)], after_rollback, LOST),
        Case(At.BLOCKED, [add("pause(2)")], {"(?:57014|40001),E": ""}, OPEN, cancelled=True),
        Case(
            At.BLOCKED,
            [long_result, "COMMIT"],
            {"T,(?:x+,){200}SELECT 200,T,COMMIT,I": "1"}
            | ({f"{FAILED},40001,I": ""} if may_fail else {}),
            OPEN,
        ),
        Case(At.BLOCKED, [long_result], {ROLLED_BACK + "|T,(?:x+,){200}SELECT 200,I": ""}),
        # The end of the first row is still in the server's buffer.
        Case(At.BLOCKED, [wide_rows], {ROLLED_BACK + "|T,x+,x+,SELECT 2,I": ""}),
        Case(At.BLOCKED, [add("pause(1)")], {"(?:57014|40001),I": ""}, cancelled=True),
    ]


def unsent_commits(may_fail: bool) -> list[Case]:
    """A restart in place keeps these commits. A failover loses them, and uses their ids again."""

    def case(request: Request, answer: str, effects: str, *before: Request) -> Case:
        outcomes = {answer: effects}
        if before == tuple(PREPARED):
            outcomes[UNKNOWN] = "prepared"
        elif may_fail:
            outcomes["40001,[IE]"] = ""
        return Case(At.UNSENT, [request], outcomes, [*before])

    twice = case(TWO_COMMITS.replace("pause", ""), TWO_COMMITS_ANSWER, "1 2")
    twice.outcomes |= {PARTLY: "1"} if may_fail else {}
    return [
        case(add(1), f"{ADDED},I", "1"),
        case(add("change(1)"), f"{ADDED},I", "1"),
        case(RANDOM_ROW, rf"T,(\d+),{ADDED},I", r"\1"),
        case(MAKE_TABLE, "CREATE TABLE,I", "made"),
        case("COMMIT", "COMMIT,I", "1", "BEGIN", add("change(1)")),
        case(PREPARE, "PREPARE TRANSACTION,I", "prepared", *OPEN),
        case(COMMIT_PREPARED, "COMMIT PREPARED,I", "1", *PREPARED),
        twice,
        # The lock keeps the router from sending the command again.
        Case(
            At.UNSENT,
            [COMMIT_PREPARED],
            {UNKNOWN: "prepared", "COMMIT PREPARED,I": "1"},
            ["SELECT pg_advisory_lock(4)", *PREPARED],
            ends=True,
        ),
    ]


def committed_requests() -> list[Case]:
    def success(at: At, request: Request, answer: str, effects: str, *before: Request) -> Case:
        return Case(at, [request], {answer: effects}, [*before])

    def at_least_known(at: At, request: Request, answer: str, effects: str) -> Case:
        return Case(at, [request], {f"{answer}|{COMMITTED}": effects}, ends=None)

    cases = [
        success(At.APPLYING, RANDOM_ROW, rf"T,(\d+),{ADDED},I", r"\1"),
        success(At.APPLYING, f"{add(1)}; {add(2)}", f"{ADDED},{ADDED},I", "1 2"),
        success(At.APPLYING, f"BEGIN; {add(1)}; COMMIT", f"BEGIN,{ADDED},COMMIT,I", "1"),
        success(At.APPLYING, BATCH, BATCH_ANSWER, "1 2"),
        success(At.APPLYING, MAKE_TABLE, "CREATE TABLE,I", "made"),
        success(At.APPLYING, add("change(1)"), f"{ADDED},I", "1"),
        success(At.APPLYING, "COMMIT", "COMMIT,I", "1", "BEGIN", add("change(1)")),
        Case(At.APPLYING, ["COMMIT"], {"COMMIT,I": "1"}, [*OPEN, "SELECT run_program()"]),
        success(At.APPLYING, COMMIT_PREPARED, "COMMIT PREPARED,I", "1", *PREPARED),
        Case(At.APPLYING, [COPY_END], {"COPY 2,I": "1 2"}, begun=COPY_BEGUN),
        Case(At.APPLYING, [add(1)], {f"{ADDED},I": "1"}, cancelled=True),
        Case(At.APPLYING, ["COMMIT AND CHAIN"], {f"COMMIT,T|{UNKNOWN}": "1"}, OPEN),
        Case(At.APPLYING, ["COMMIT; BEGIN"], {f"COMMIT,BEGIN,T|{UNKNOWN}": "1"}, OPEN),
        success(At.MUTED, add(1), f"{ADDED},I", "1"),
        success(At.MUTED, extended(add(1)) + SYNC, f"1,2,n,{ADDED},I", "1"),
        success(At.MUTED, "COMMIT", "COMMIT,I", "1", *OPEN),
        Case(At.MUTED, ["CALL mark_twice(1)"], {"CALL,I": "1 2"}, ends=None),
        success(At.MUTED, block("PERFORM once()", "NOTIFY news"), "DO,I", ""),
        success(At.MUTED, PREPARE, "PREPARE TRANSACTION,I", "prepared", *OPEN),
        success(At.MUTED, f"ROLLBACK PREPARED '{OWNER}'", "ROLLBACK PREPARED,I", "", *PREPARED),
        Case(At.MUTED, [MAKE_INDEX.format("quiet")], {"CREATE INDEX,I": "made"}, ends=None),
        Case(At.MUTED, [add(1) + " RETURNING n"], {COMMITTED: "1"}),
        Case(At.MUTED, [add("change(1)")], {f"{ADDED},I": "1"}, ends=None),
        Case(At.MUTED, [add(1), add(2)], {f"(?:(?:{ADDED},I|{UNKNOWN}),?){{2}}": "1 2"}),
        at_least_known(At.MUTED, f"{add(1)}; {add(2)}", f"{ADDED},{ADDED},I", "1 2"),
        at_least_known(At.MUTED, BATCH, BATCH_ANSWER, "1 2"),
    ]
    named = at_least_known(At.MUTED, parse("late", "SELECT 7") + BATCH, "1," + BATCH_ANSWER, "1 2")
    named.then = execute("late"), "7"
    return cases + [named]


def partial_requests() -> list[Case]:
    def partly(at: At, request: Request, effects: str, *before: Request) -> Case:
        return Case(at, [request], {PARTLY: effects}, [*before])

    link = f"SELECT dblink_exec('itself', $$INSERT INTO marks VALUES (1, '{OWNER}')$$); {PAUSE}"
    remote = f"INSERT INTO remote_marks VALUES (1, '{OWNER}')"
    return [
        partly(At.BLOCKED, block(add(1), "COMMIT", add("pause(2)")), "1"),
        partly(At.BLOCKED, block(add("change(1)"), "COMMIT", add("pause(2)")), "1"),
        partly(At.BLOCKED, TWO_COMMITS, "1"),
        partly(At.BLOCKED, extended(add(1)) + extended("COMMIT") + extended(PAUSE) + SYNC, "1"),
        partly(At.BLOCKED, MAKE_INDEX.format("busy"), "invalid"),
        partly(At.APPLYING, f"COMMIT; {add(2)}", "1", *OPEN),
        partly(At.APPLYING, "CALL mark_twice(1)", "1"),
        partly(At.BLOCKED, link, "1"),
        partly(At.BLOCKED, f"{remote}; {PAUSE}", ""),
        partly(At.BLOCKED, f"SELECT run_program(); {PAUSE}", ""),
        partly(At.BLOCKED, f"SELECT untrusted(); {PAUSE}", ""),
        partly(At.BLOCKED, f"SELECT listed(); {PAUSE}", ""),
        partly(At.BLOCKED, f"SELECT pg_cancel_backend(0); {PAUSE}", ""),
        Case(At.MUTED, [remote], {f"{ADDED},I|{PARTLY}": "1"}, ends=None),
        # The next statement of the client must not commit alone.
        Case(At.BLOCKED, [link.replace("(1,", "(2,")], {"08007 [^,]*,E": "2"}, OPEN),
    ]


def all_cases(machine_is_lost: bool) -> list[Case]:
    """After other crashes, any running request may be the culprit, so none need be repeated."""
    cases = idle_sessions() + open_transactions() + committed_requests() + partial_requests()
    cases += uncommitted_requests(not machine_is_lost) + unsent_commits(not machine_is_lost)
    return [case for case in cases if machine_is_lost or case.at is not At.MUTED]
