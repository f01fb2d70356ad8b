#!/usr/bin/python3
"""released_router.py PORT FILE: sends what a released router has sent, and compares the answers.

It reads the reports itself, because the client in tests/module follows the present module.
"""
import json
import pathlib
import struct
import sys

sys.path.append(str(pathlib.Path(__file__).parent.parent / "router"))
from protocol_client import SYNC, Client, field  # noqa: E402
from session_states import expect  # noqa: E402

OBSTACLE, RESTORED, VERDICT = 9, 10, 13


def restored(name: str, startup: dict[str, str], restore: str) -> tuple[Client, dict[int, bytes]]:
    """Returns the session, and the last value of each kind in the reports after its restore."""
    client = Client("127.0.0.1", int(sys.argv[1]), tls="off", **startup)
    client.send(bytes.fromhex(restore) + SYNC)
    values = {}
    while (answer := client.receive())[0] != "Z":
        kind, body = answer
        expect(field(body, "M") if kind == "E" else "", "", name)
        end = 4
        while kind == "~" and end < len(body):
            part, _, length = struct.unpack_from("!Bqi", body, end)
            start, end = end + 13, end + 13 + length
            values[part] = body[start:end]
    expect((values.get(RESTORED), values.get(OBSTACLE, b"")), (b"d", b""), name)
    return client, values


record = json.loads(pathlib.Path(sys.argv[2]).read_text())
for row in record["verdicts"]:
    reported = restored(row["name"], row["startup"], row["restore"])[1]
    expect(reported[VERDICT].hex(), row["verdict"], row["name"])
    print("ok: the verdict on", row["name"])
for row in record["states"]:
    session = restored(row["name"], row["startup"], row["restore"])[0]
    expect(session.ask(bytes.fromhex(row["question"])), row["answer"], row["name"])
    print("ok: the restore of", row["name"])
