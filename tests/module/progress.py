"""progress.py BIN: what the module makes of a hung disk, and of standbys on a slow link."""
import contextlib
import fcntl
import json
import os
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Iterator

import answers
from answers import WORK, Request, Server, expect, run_tests, until
from protocol_client import query


@contextlib.contextmanager
def hung_wal() -> Iterator[None]:
    """A lease on the next segment lets each process wait that opens it for writing."""
    primary = answers.primary
    position = int(primary.own.ask("SELECT pg_current_wal_lsn() - '0/0'")) + (1 << 24)
    name = primary.own.ask(f"SELECT pg_walfile_name('0/{position:X}')")
    path = primary.data / "pg_wal" / name
    path.write_bytes(bytes(1 << 24))
    os.chown(path, primary.data.stat().st_uid, primary.data.stat().st_gid)
    signal.signal(signal.SIGIO, signal.SIG_IGN)
    with open(path) as segment:
        fcntl.fcntl(segment, fcntl.F_SETLEASE, fcntl.F_RDLCK)
        primary.own.ask("SELECT pg_switch_wal()")
        yield


def test_flush_wait_shows_hung_write() -> None:
    own = answers.primary.own
    expect(Request("INSERT INTO t VALUES (NULL)"), "C")
    assert own.ask("SHOW spilo.flush_wait") == "0"
    with hung_wal():
        request = Request("INSERT INTO t VALUES (NULL)")
        until(lambda: int(own.ask("SHOW spilo.flush_wait")) > 100, "the wait")
        assert own.ask("SHOW spilo.gate_wait") == "0"
    expect(request, "C")
    until(lambda: own.ask("SHOW spilo.flush_wait") == "0", "the end of the wait")


def test_flush_wait_shows_hung_extension() -> None:
    """The table and the WAL share a frozen file system, but no WAL is written."""
    if os.getuid() != 0 or not os.path.exists("/dev/loop-control"):
        print("skipped: a hung extension needs root and a loop device")
        return
    image, disk = WORK / "image", WORK / "disk"
    disk.mkdir()
    with contextlib.ExitStack() as stack:
        subprocess.check_output(["mkfs.ext4", "-q", "-Elazy_itable_init=0", image, "200M"])
        subprocess.check_call(["mount", "-o", "loop", image, disk])
        stack.callback(subprocess.call, ["umount", "--lazy", disk])
        disk.chmod(0o777)
        server = Server("disk/data", ["wal_level=minimal", "max_wal_senders=0"])
        stack.callback(server.stop)
        writer = server.client()
        insert = "INSERT INTO u SELECT generate_series(1, 1000)"
        writer.ask(f"CREATE UNLOGGED TABLE u (n int); {insert}")
        server.own.ask("CHECKPOINT")

        subprocess.check_call(["fsfreeze", "--freeze", disk])
        stack.callback(subprocess.call, ["fsfreeze", "--unfreeze", disk])
        assert server.own.ask("SHOW spilo.flush_wait") == "0"
        writer.send(query(insert))
        until(lambda: int(server.own.ask("SHOW spilo.flush_wait")) > 100, "the wait")


class SlowLink:
    """Passes the primary's bytes to one standby, at about 4 MB/s while it is slow."""

    def __init__(self) -> None:
        self.is_slow = False
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        near, far = self.listener.accept()[0], socket.socket()
        far.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
        far.connect(("127.0.0.1", answers.primary.port))
        threading.Thread(target=self.copy, args=(near, far), daemon=True).start()
        self.copy(far, near)

    def copy(self, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                target.sendall(data)
                time.sleep(len(data) / 4e6 if self.is_slow else 0)


def overtakes_backlog(link: SlowLink, members: list[str], megabytes: int) -> bool:
    """Whether a read is answered before the standby has the WAL that was written before it."""
    primary: Server = answers.primary
    notes = json.dumps({"members": members}, separators=(",", ":"))
    (primary.data / "spilo.cluster.json").write_text(notes)

    link.is_slow = True
    write = "SELECT max(pg_logical_emit_message(true, '', repeat('x', 1 << 20)))"
    end = primary.own.ask(f"{write} FROM generate_series(1, {megabytes})")
    has_all = f"SELECT flush_lsn >= '{end}' FROM pg_stat_replication"
    # This read lasts longer than any lease from before the backlog.
    expect(Request("SELECT pg_sleep(0.3)"), "TDC")
    overtakes = primary.own.ask(has_all) == "f"
    link.is_slow = False
    until(lambda: primary.own.ask(has_all) == "t", "the end of the backlog")
    return overtakes


def test_read_passes_backlog_only_if_each_member_receives() -> None:
    link = SlowLink()
    upstream = f"host=127.0.0.1 port={link.port} user=postgres application_name=standby"
    sender = "SELECT pid FROM pg_stat_replication WHERE sync_state = 'sync'"
    until(lambda: answers.primary.own.ask(sender), "the standby")
    before = answers.primary.own.ask(sender)
    answers.standby.own.ask(f"ALTER SYSTEM SET primary_conninfo = '{upstream}'")
    answers.standby.own.ask("SELECT pg_reload_conf()")
    until(lambda: answers.primary.own.ask(sender) not in ("", before), "the new stream")
    expect(Request("INSERT INTO t VALUES (NULL)"), "C")

    assert overtakes_backlog(link, ["standby"], 60)
    assert not overtakes_backlog(link, ["standby", "absent"], 8)


if __name__ == "__main__":
    run_tests(globals(), "wal_retrieve_retry_interval=50ms", "wal_keep_size=200MB")
