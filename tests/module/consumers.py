"""consumers.py BIN: what the consumers of logical slots get from a primary with the module.

The servers are those of answers.py. This script takes the part of their agents.
"""

import json
import os
import struct
import time
from pathlib import Path

import answers
from answers import Request, Stall, expect, run, set_gate, until
from protocol_client import Client, Closed

CHANGES = "SELECT data FROM pg_logical_slot_get_changes('feed', NULL, NULL) WHERE data ~ 'INSERT'"


def ask(sql: str) -> str:
    return answers.primary.own.ask(sql)


def set_members(*names: str) -> None:
    notes = json.dumps({"members": names}, separators=(",", ":"))
    (answers.primary.data / "spilo.cluster.json").write_text(notes)


def slot_file(name: str) -> Path:
    return answers.primary.data / "pg_replslot" / "feed" / name


def new_slot(*members: str) -> None:
    set_gate("open")
    set_members(*members)
    until(idle, "the end of the earlier consumers")
    ask("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
    ask("SELECT pg_create_logical_replication_slot('feed', 'test_decoding')")


def idle() -> bool:
    return ask("SELECT count(*) FROM pg_replication_slots WHERE active") == "0"


def set_standbys(names: str) -> None:
    ask(f"ALTER SYSTEM SET synchronous_standby_names = '{names}'")
    ask("SELECT pg_reload_conf()")
    until(lambda: ask("SHOW synchronous_standby_names") == names, "the reload")


class Stream(Request):
    def __init__(self) -> None:
        super().__init__("START_REPLICATION SLOT feed LOGICAL 0/0", replication="database")
        self.client.results(until="W")
        self.warnings: list[str] = []
        self.client.on_warning = self.warnings.append

    def next(self) -> bytes:
        while (answer := self.client.receive())[0] != "d":
            pass
        return answer[1]

    def read_row(self, number: int) -> None:
        while f"INSERT: n[integer]:{number}".encode() not in self.next():
            pass

    def is_held(self) -> int:
        """Reads up to the request for a reply that a wait sends. Returns the highest position."""
        highest = 0
        while True:
            message = self.next()
            assert message[:1] == b"k", message
            highest = max(highest, struct.unpack("!q", message[1:9])[0])
            if message[-1]:
                return highest


def test_stream_gets_what_standby_has() -> None:
    new_slot()
    stream = Stream()
    writer = answers.primary.client(options="-c synchronous_commit=local")
    writer.ask("BEGIN; INSERT INTO t VALUES (10)")
    # The standby has the row, and lacks only its commit.
    expect(Request("INSERT INTO t VALUES (11)"), "C")
    stream.read_row(11)
    assert stream.next()[25:].startswith(b"COMMIT")
    with Stall():
        writer.ask("COMMIT")
        end = int(ask("SELECT pg_current_wal_flush_lsn() - '0/0'"))
        assert stream.is_held() < end
    stream.read_row(10)
    assert stream.next()[25:].startswith(b"COMMIT")

    # The WAL of another database causes only a keepalive message.
    with Stall():
        options = "-c synchronous_commit=local"
        answers.primary.client(database="template1", options=options).ask("CREATE TABLE other ()")
        end = int(ask("SELECT pg_current_wal_flush_lsn() - '0/0'"))
        assert stream.is_held() < end
        stream.client.socket.shutdown(2)
        until(idle, "the end of a WAL sender whose consumer has left")


def test_functions_get_what_standby_has() -> None:
    new_slot()
    with Stall():
        ask("INSERT INTO t VALUES (20)")
        cancelled = Request(CHANGES).waits_for("Extension")
        cancelled.cancel()
        expect(cancelled, "TE57014")
        request = Request(CHANGES).waits_for("Extension")
    expect(request, "TDC")


def test_snapshot_of_new_slot_has_what_standby_has() -> None:
    set_gate("open")
    with Stall():
        command = "CREATE_REPLICATION_SLOT snap TEMPORARY LOGICAL test_decoding"
        request = Request(command, replication="database").waits_for("Extension")
    expect(request, "TDC")


def test_wait_ends_when_primary_commits_alone() -> None:
    new_slot()
    ask("SELECT pg_copy_logical_replication_slot('feed', 'second')")
    with Stall():
        ask("INSERT INTO t VALUES (30)")
        stream = Stream()
        stream.is_held()
        request = Request(CHANGES.replace("feed", "second")).waits_for("Extension")
        set_standbys("")
        stream.read_row(30)
        assert request.answer().replace("S", "") == "TDC"  # version 13 reports a reload at once
    set_standbys("standby")
    stream.terminate()


def test_new_slot_waits_for_its_copies() -> None:
    new_slot("standby")
    ask("INSERT INTO t VALUES (40)")
    stream = Stream()
    stream.is_held()
    slot_file("spilo.released").touch()
    stream.read_row(40)
    assert stream.warnings == []
    stream.terminate()

    new_slot("standby")
    ask("INSERT INTO t VALUES (41)")
    request = Request(CHANGES).waits_for("Extension")
    request.cancel()
    expect(request, "TE57014")
    # The first attempt was long ago.
    os.utime(slot_file("spilo.awaited"), (0, time.time() - 60))
    expect(Request(CHANGES), "TN01000DC")
    expect(Request(CHANGES), "TC")


def test_members_keep_their_wal_senders() -> None:
    def connect(**startup: str) -> "Client | str":
        try:
            return answers.primary.client(**startup)
        except Closed as refusal:
            return str(refusal.args[1])

    def count() -> str:
        return ask("SELECT count(*) FROM pg_stat_replication")

    until(lambda: count() == "1", "the end of the earlier consumers")
    set_members("standby", "third")
    clients = [connect(replication=kind) for kind in ["database", "true"] * 3]
    assert all(isinstance(client, Client) for client in clients), clients
    for kind, name in ("true", "barman"), ("database", "third"):
        assert "reserved" in str(connect(replication=kind, application_name=name))
        until(lambda: count() == "7", "the end of the refused client")

    # A new member makes its base backup, and then takes the place of the newest client.
    own = [connect(replication="true", application_name=n) for n in ("third", "agent/4", "agent/4")]
    assert all(isinstance(client, Client) for client in own), own
    own.clear()
    until(lambda: count() == "7", "the end of the base backup")
    set_members("standby", "third", "fourth")
    own.append(connect(replication="true", application_name="fourth"))
    until(lambda: count() == "7", "the end of the newest client")
    assert isinstance(clients[0], Client) and clients[0].ask("SELECT 1") == "1"


def test_waiting_consumer_lets_server_stop() -> None:
    new_slot()
    answers.standby.stop()
    ask("INSERT INTO t VALUES (50)")
    stream = Stream()
    stream.is_held()
    run("pg_ctl", "-D", answers.primary.data, "-m", "fast", "stop")
    assert stream.answer().strip("d") == " closed 57P01"
    answers.primary.start()
    answers.standby.start()


def test_running_standby_loads_slot() -> None:
    new_slot()
    standby = answers.standby
    # A session of the standby learns that no slot needs the catalog row of this table.
    ask("CREATE TABLE gone (n int); INSERT INTO gone VALUES (59)")
    table = ask("SELECT 'gone'::regclass::oid")
    ask("DROP TABLE gone")
    ask("CHECKPOINT")
    expect(Request("INSERT INTO t VALUES (NULL)"), "C")
    replayed = f"SELECT pg_last_wal_replay_lsn() >= '{ask('SELECT pg_current_wal_flush_lsn()')}'"
    until(lambda: standby.own.ask(replayed) == "t", "the replay")
    standby.own.ask("CHECKPOINT")  # only then does the standby set the row's hint bits
    old = standby.client(options="-c spilo.internal=on")
    look = f"SET enable_seqscan = off; SELECT 1 FROM pg_class WHERE oid = {table}"
    assert old.ask(look) == ""

    state = slot_file("state").read_bytes().hex()
    slots = "SELECT slot_name FROM pg_replication_slots"
    assert standby.own.ask(f"SET spilo.slot_copy = 'add {state[:-2]}ff'") == "22023"
    assert ask(f"SET spilo.slot_copy = 'add {state}'") == "42501"

    interrupted = standby.client()
    assert interrupted.ask(f"SET spilo.slot_copy = 'add {state}'") == ""
    interrupted.close()
    until(lambda: standby.own.ask(slots) == "", "the end of a copy that was not kept")
    for command in f"add {state}", "keep feed", f"replace {state}", "keep feed":
        assert standby.own.ask(f"SET spilo.slot_copy = '{command}'") == ""
    expect(Request("INSERT INTO t VALUES (60)"), "C")
    assert standby.own.ask("SELECT pg_promote()") == "t"
    assert old.ask(look) == ""
    standby.stop("fast")
    standby.start()
    changes = standby.own.ask(CHANGES)
    assert ":59" in changes and changes.endswith(":60"), changes


answers.run_tests(globals(), "wal_level=logical", "spilo.hold_consumers=on")
