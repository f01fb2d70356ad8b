"""A client that plays the router on one server. The first argument of the program is the port."""
import pathlib
import struct
import sys
from typing import Optional

sys.path.append(str(pathlib.Path(__file__).parent.parent / "router"))
from protocol_client import Client, Closed, Message, message, parse  # noqa: E402
from session_states import Request, expect  # noqa: E402

PORT = int(sys.argv[1]) if sys.argv[1].isdigit() else 0  # or the program sets it
POSITION, LOCKS, DEFAULTS, SETTINGS, CHANNELS, PARSED, PREPARED = range(1, 8)
SERVER, OBSTACLE, RESTORED, RISKS, COMMITTING, VERDICT, REPLAY = range(8, 15)
Parts = dict[tuple[int, int], bytes]


def direct(**startup: str) -> Client:
    return Client("127.0.0.1", PORT, tls="off", **startup)


def restore_request(parts: Parts) -> bytes:
    entries = b"".join(
        struct.pack("!Bqi", *key, len(value)) + value
        for key, value in sorted(parts.items())
        if key[0] < SERVER or key[0] >= VERDICT
    )
    return parse("", "--spilo restore 1 " + entries.hex())


class Session(Client):
    def __init__(self, reports: str = "1", **startup: str) -> None:
        self.startup = startup | {"spilo.reports": reports}
        self.lost: Optional[str] = None
        self.open()

    def open(self) -> None:
        self.parts: Parts = {}
        self.awaited: list[Optional[bytes]] = []  # the names in Parses; None for a Sync or Query
        self.reports = self.requests = 0
        super().__init__("127.0.0.1", PORT, tls="off", **self.startup)

    def send(self, data: bytes) -> None:
        if self.lost:
            raise Closed("57P01", self.lost)
        super().send(data)
        while data[:1].isalpha():
            if data[:1] in b"PSQ":
                self.awaited.append(data[5:].split(b"\0")[0] if data[:1] == b"P" else None)
            end = 1 + struct.unpack_from("!i", data, 1)[0]
            data = data[end:]

    def receive(self) -> Message:
        kind, body = super().receive()
        if kind == "1":
            self.awaited.pop(0)
        self.requests += kind == "Z"
        while kind == "Z" and self.awaited and self.awaited.pop(0) is not None:
            continue
        if kind == "~":
            self.take_report(body)
        return kind, body

    def take_report(self, body: bytes) -> None:
        expect(struct.unpack_from("!i", body)[0], self.reports, "the report's number")
        self.reports += 1
        end = 4
        while end < len(body):
            part, number, length = struct.unpack_from("!Bqi", body, end)
            start, end = end + 13, end + 13 + length
            name = (self.awaited[0] or b"") + b"\0" if part == PARSED and length else b""
            self.parts[part, number] = name + body[start:end]
            if (length == 0 and part != VERDICT) or (length == 1 and name == b"\0"):
                del self.parts[part, number]
            elif length == 1 and name:
                self.parts[OBSTACLE, 0] = b"too_large"

    def obstacle(self) -> str:
        return self.parts.get((OBSTACLE, 0), b"").split(b"\0")[0].decode()

    def move(self) -> None:
        parts, obstacle = self.parts, self.obstacle()
        if self.lost:
            return
        # The end of the connection shows that the locks are free.
        self.send(message("X"))
        self.input.read()
        self.close()
        self.lost = obstacle
        if not obstacle:
            expect(self.restore(parts), "", "the restore")
            expect(self.parts.get((RESTORED, 0)), b"d", "the restore")

    def restore(self, parts: Parts, was_idle: bool = True) -> str:
        """Logs in again, and returns any error of the restore."""
        self.open()
        parts = dict(parts)
        parts[POSITION, int(was_idle)] = parts.pop((POSITION, 0))
        unnamed = any(key[0] == PARSED and value[0] == 0 for key, value in parts.items())
        return self.ask(restore_request(parts) + (b"" if unnamed else message("C", b"S\0")))

    def close(self) -> None:
        if not self.lost:
            super().close()


def prepared(requests: list[Request], **startup: str) -> Session:
    session = Session(**startup)
    for request in requests:
        session.ask(request)
    return session
