#!/usr/bin/python3
"""record_module.py PORT FILE: plays a router, and records the module's reports and markers."""
import json
import pathlib
import struct
import sys

sys.path.append(str(pathlib.Path(__file__).parent.parent / "module"))
from reporting_session import POSITION, SERVER, VERDICT  # noqa: E402
from reporting_session import Session, direct, prepared, restore_request  # noqa: E402

# isort: split
from protocol_client import execute, parse  # noqa: E402
from session_states import Request, expect  # noqa: E402

INSERT = "INSERT INTO marks VALUES (1)"


def run(*texts: str) -> bytes:
    return b"".join(parse("", text) + execute("") for text in texts)


def state(name: str, steps: list[Request], question: bytes, **startup: str) -> dict[str, object]:
    """A session with these steps must give the same answer after its restore."""
    session = prepared([], user="app", **startup)
    for step in steps:
        expect(session.ask(step), "", step)
    expect(session.obstacle(), "", name)
    restore = restore_request(session.parts)
    answer = session.ask(question)
    session.close()
    return {
        "name": name,
        "startup": session.startup,
        "restore": restore.hex(),
        "question": question.hex(),
        "answer": answer,
    }


def states() -> list[dict[str, object]]:
    typed = "SELECT $1::information_schema.sql_identifier, 'b' COLLATE ucs_basic, $2::int + 1"
    show = [f"SHOW {name}" for name in ("role", "work_mem", "app.tenant", "app.empty", "timezone")]
    return [
        state(
            "settings and defaults",
            [
                "SET work_mem = '6MB'; SET app.tenant = 'other'; SET app.empty = ''",
                "SET ROLE clerk",
            ],
            run(*show, "RESET ALL", *show),
        ),
        state(
            "advisory locks",
            ["SELECT FROM pg_advisory_lock(7) a, pg_advisory_lock_shared(8, 9) b"] * 2,
            run(*["SELECT pg_advisory_unlock(7), pg_advisory_unlock_shared(8, 9)"] * 3),
        ),
        state(
            "channels",
            ['LISTEN news; LISTEN "Two words"'],
            run("SELECT c FROM pg_listening_channels() c ORDER BY 1"),
        ),
        state(
            "statements",
            ["PREPARE by_sql (int) AS SELECT $1 * 2", parse("s", typed) + parse("", typed)],
            execute("", "a", "1") + execute("s", "c", "2") + execute("by_sql", "21"),
        ),
        state("a read session", ["SET timezone = 'Europe/Rome'"], run(*show), reports="2"),
    ]


def verdict(requests: list[Request], kind: bytes) -> dict[str, object]:
    """The last request has a marker of this kind, or none."""
    session = prepared(requests[:-1])
    position = session.parts[POSITION, 0]
    major, _, since = struct.unpack("!iiq", position)
    question = struct.pack("!iqq", major, since, session.requests) + session.parts[SERVER, 0][16:]
    session.ask(requests[-1])

    restore = restore_request({(POSITION, 0): position, (VERDICT, 0): question})
    judge = Session()
    expect(judge.ask(restore), "", requests)
    expect(judge.parts[VERDICT, 0][8:9], kind, requests)
    return {
        "name": requests[-1] if isinstance(requests[-1], str) else "a batch",
        "startup": judge.startup,
        "restore": restore.hex(),
        "verdict": judge.parts[VERDICT, 0].hex(),
    }


def verdicts() -> list[dict[str, object]]:
    return [
        verdict([f"{INSERT}; {INSERT}, (2) RETURNING n"], b"f"),
        verdict(["BEGIN; SET work_mem = '7MB'", INSERT, "COMMIT"], b"f"),
        verdict([run("BEGIN", INSERT, "COMMIT")], b"e"),
        verdict([f"BEGIN; {INSERT}; COMMIT; SELECT 1"], b"p"),
        verdict(["SELECT pg_cancel_backend(0)"], b"o"),
        verdict([f"BEGIN; {INSERT}; ROLLBACK"], b""),
        verdict(["NOTIFY news"], b"f"),
        verdict([f"BEGIN; {INSERT}; PREPARE TRANSACTION 'a'"], b"f"),
        verdict(["COMMIT PREPARED 'a'"], b"f"),
        verdict([f"BEGIN; {INSERT}; PREPARE TRANSACTION 'b'", "ROLLBACK PREPARED 'b'"], b"f"),
    ]


admin = direct()
expect(
    admin.ask("CREATE ROLE app LOGIN; CREATE ROLE clerk ROLE app; CREATE TABLE marks (n int)"), ""
)
expect(admin.ask("ALTER ROLE app SET work_mem = '5MB'; ALTER ROLE app SET app.tenant = 'own'"), "")
expect(admin.ask("ALTER ROLE app SET app.empty = 'full'"), "")
record = {"states": states(), "verdicts": verdicts()}
# Only the restore has these defaults now. This commit also flushes all markers.
expect(admin.ask("ALTER ROLE app RESET ALL"), "")
pathlib.Path(sys.argv[2]).write_text(json.dumps(record, indent=1) + "\n")
