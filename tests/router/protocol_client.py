"""A client that sends single messages of PostgreSQL's protocol, which no driver lets a test do."""
import base64
import hashlib
import hmac
import os
import socket
import ssl
import struct
from typing import Callable, Optional

Message = tuple[str, bytes]
SYNC, FLUSH = b"S\0\0\0\4", b"H\0\0\0\4"


def message(kind: str, body: bytes = b"") -> bytes:
    return kind.encode() + struct.pack("!i", len(body) + 4) + body


def texts(*parts: str) -> bytes:
    return b"".join(part.encode() + b"\0" for part in parts)


def query(sql: str) -> bytes:
    return message("Q", texts(sql))


def parse(name: str, sql: str) -> bytes:
    return message("P", texts(name, sql) + b"\0\0")


def execute(name: str, *values: str) -> bytes:
    data = b"".join(struct.pack("!i", len(value.encode())) + value.encode() for value in values)
    bind = texts("", name) + struct.pack("!hh", 0, len(values)) + data + b"\0\0"
    return message("B", bind) + message("E", bytes(5))


def field(body: bytes, letter: str) -> str:
    return next(part[1:].decode() for part in body.split(b"\0") if part[:1] == letter.encode())


def row(body: bytes) -> str:
    values, at = [], 2
    while at < len(body):
        (size,) = struct.unpack_from("!i", body, at)
        start, at = at + 4, at + 4 + max(size, 0)
        values.append("NULL" if size < 0 else body[start:at].decode("latin1"))
    return "|".join(values)


class Closed(Exception):
    """The arguments are the SQLSTATE, the text, and any DETAIL and HINT of the last message."""


class Client:
    """`tls` is request, direct or off. Other keywords go into the startup packet."""

    def __init__(
        self, host: str, port: int, password: str = "", tls: str = "request", **startup: str
    ) -> None:
        self.address, self.tls = (host, port), tls
        self.notifications: list[str] = []
        self.reported: dict[str, str] = {}
        self.status = ""
        self.key = self.negotiated = b""
        self.on_warning: Callable[[str], None] = lambda text: None
        self.socket = self.connect()
        self.input = self.socket.makefile("rb")
        startup = {"user": os.environ["PGUSER"], "database": "postgres"} | startup
        version = struct.pack("!hh", 3, int(startup.pop("minor", "0")))
        self.send(message("", version + b"".join(texts(*it) for it in startup.items()) + b"\0"))
        self.log_in(startup["user"], password or os.environ["PGPASSWORD"])

    def connect(self) -> socket.socket:
        plain = socket.create_connection(self.address, timeout=100)
        if self.tls == "off":
            return plain
        if self.tls == "request":
            plain.sendall(struct.pack("!ii", 8, 80877103))
            assert plain.recv(1) == b"S"
        context = ssl.create_default_context(cafile=os.environ["PGSSLROOTCERT"])
        context.verify_flags = ssl.VERIFY_DEFAULT
        context.set_alpn_protocols(["postgresql"])
        return context.wrap_socket(plain, server_hostname=self.address[0])

    def log_in(self, user: str, password: str) -> None:
        first = "n=,r=" + os.urandom(9).hex()
        while (answer := self.receive())[0] != "Z":
            kind, body = answer
            request = body[3] if kind == "R" else None
            if kind == "K":
                self.key = body
            elif kind == "v":
                self.negotiated = body
            elif request == 3:
                self.send(message("p", texts(password)))
            elif request == 10:
                size = struct.pack("!i", len(first) + 3)
                self.send(message("p", texts("SCRAM-SHA-256") + size + b"n,," + first.encode()))
            elif request == 11:
                self.prove(password, first, body[4:].decode())

    def prove(self, password: str, first: str, challenge: str) -> None:
        got = dict(part.split("=", 1) for part in challenge.split(","))
        salt = base64.b64decode(got["s"])
        salted = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, int(got["i"]))
        key, last = hmac.digest(salted, b"Client Key", "sha256"), "c=biws,r=" + got["r"]
        transcript = f"{first},{challenge},{last}".encode()
        signature = hmac.digest(hashlib.sha256(key).digest(), transcript, "sha256")
        proof = base64.b64encode(bytes(a ^ b for a, b in zip(key, signature)))
        self.send(message("p", last.encode() + b",p=" + proof))

    def send(self, data: bytes) -> None:
        try:
            self.socket.sendall(data)
        except OSError:
            pass  # receive() finds the reason

    def receive(self) -> Message:
        try:
            header = self.input.read(5)
        except ConnectionResetError:
            raise Closed("reset", "closed without a message") from None
        if len(header) < 5:
            raise Closed("none", "closed without a message")
        kind, body = chr(header[0]), self.input.read(struct.unpack("!i", header[1:])[0] - 4)
        if kind == "E" and field(body, "V") == "FATAL":
            hints = [part[1:].decode() for part in body.split(b"\0") if part[:1] in (b"D", b"H")]
            raise Closed(field(body, "C"), field(body, "M"), *hints)
        if kind == "Z":
            self.status = body.decode()
        if kind == "N":
            self.on_warning(field(body, "M"))
        if kind == "A":
            self.notifications.append(body[4:].split(b"\0")[1].decode())
        if kind == "S":
            name, value, _ = body.decode().split("\0")
            self.reported[name] = value
        return kind, body

    def results(self, until: str = "Z") -> list[str]:
        """The rows and the SQLSTATEs up to the next message of this type."""
        found = []
        while (answer := self.receive())[0] != until:
            if answer[0] == "D":
                found.append(row(answer[1]))
            if answer[0] == "E":
                found.append(field(answer[1], "C"))
        return found

    def ask(self, request: "str | bytes") -> str:
        self.send(query(request) if isinstance(request, str) else request + SYNC)
        return ",".join(self.results())

    def cancel(self, key: Optional[bytes] = None) -> None:
        with self.connect() as other:
            other.sendall(message("", struct.pack("!i", 80877102) + (key or self.key)))
            try:
                other.recv(1)
            except ssl.SSLError:
                pass  # the last worker that has the connection does not speak its TLS

    def close(self) -> None:
        self.send(message("X"))
        self.input.close()
        self.socket.close()
