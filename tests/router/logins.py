#!/usr/bin/python3
"""logins.py PART COUNT: checks who gets in, and under which name. It is run as sessions.py is."""
import os
import socket
import ssl
import struct
import sys
from pathlib import Path

from protocol_client import Client, Closed
from session_states import expect, outcome
from sessions import do, soon

ADDRESS = "SELECT host(inet_client_addr())"
BALANCER = 219


class Remote(Client):
    """Has the address 10.77.0.`at`. `header` goes before all other bytes."""

    def __init__(
        self, at: int, port: int, host: str = "", name: str = "", header: bytes = b"", **more: str
    ) -> None:
        self.source, self.name, self.header = f"10.77.0.{at}", name, header
        super().__init__(host or "127.0.0.1", port, **more)

    def connect(self) -> socket.socket:
        plain = socket.create_connection(self.address, 100, (self.source, 0))
        plain.sendall(self.header)
        if self.tls == "off":
            return plain
        if self.tls == "request":
            plain.sendall(struct.pack("!ii", 8, 80877103))
            assert plain.recv(1) == b"S"
        authority = Path(os.environ["PGSSLROOTCERT"])
        context = ssl.create_default_context(cafile=authority)
        context.verify_flags = ssl.VERIFY_DEFAULT
        context.set_alpn_protocols(["postgresql"])
        if self.name:
            files = authority.parent / self.name
            context.load_cert_chain(f"{files}.crt", f"{files}.key")
        return context.wrap_socket(plain, server_hostname=self.address[0])


def login(at: int, port: int, header: bytes = b"", **options: str) -> str:
    """The address that the server sees, or the refusal."""
    try:
        client = Remote(at, port, header=header, **options)
    except Closed as closed:
        return " ".join(closed.args)
    found = client.ask(ADDRESS)
    client.close()
    return found


def node_rules() -> None:
    """Each rule of step_node_rules admits the same clients directly and through a router."""
    tester, leader, refused = {"user": "tester", "password": "x"}, do("leader_host"), 0
    for at in range(200, 211):
        kinds: list[dict[str, str]] = [{"tls": "off"}, {}, {"database": "template1"}]
        kinds += [{"name": name} for name in ("tester", "server", "stranger") if at >= 207]
        for kind in kinds:
            # The node does not trust the stranger's CA.
            own = {} if kind.get("name") == "stranger" else kind
            direct = login(at, 5432, b"", host=leader, **tester, **own)
            if "no pg_hba.conf entry" in direct:
                direct = login(at, 5432, b"", host=leader, **tester)
            routed = login(at, 7004 if "name" in kind else 7003, b"", **tester, **kind)
            expect(routed[:2], direct[:2], (at, kind, direct, routed))
            expect(routed == f"10.77.0.{at}" or routed[:5] == "28000", True, (at, kind, routed))
            refused += routed[:5] == "28000"
    expect(refused, 25)

    expect(do("findings"), "")
    do("as_if_from_release_0_5")
    expect(login(200, 7003, b"", **tester), "10.77.0.200")
    finding = do("findings")
    expect("role tester in database postgres from 10.77.0.200" in finding, True, finding)
    do("enforce_rules")
    expect(login(200, 7003, b"", **tester)[:5], "28000")
    soon(lambda: do("findings"), "")


def header_for(address: str) -> bytes:
    addresses = socket.inet_aton(address) + bytes(4) + struct.pack("!HH", 4711, 6434)
    return b"\r\n\r\n\0\r\nQUIT\n\x21\x11" + struct.pack("!H", len(addresses)) + addresses


def router_rules() -> None:
    member = {"user": "member", "password": "x"}
    do("as_superuser CREATE ROLE member LOGIN PASSWORD 'x' IN ROLE team")
    expect(login(200, 7003, b"", **member), "10.77.0.200")
    expect(login(BALANCER, 7003, header_for("192.0.2.7"), **member)[:5], "28000", "samenet")
    do("as_superuser GRANT banned TO team")
    expect(login(201, 7003, b"", **member)[:5], "28000", "a group that is rejected")

    expect(login(200, 7004, b"", name="member", **member), "10.77.0.200")
    expect("common name" in login(200, 7004, name="member"), True, "another role's certificate")

    expect(login(200, 5000), "10.77.0.200", "through HAProxy")
    for tls in "request", "direct", "off":
        expect(login(BALANCER, 7003, header_for("192.0.2.7"), tls=tls), "192.0.2.7", tls)
    expect(login(BALANCER, 7003, header_for("192.0.2.9"))[:5], "28000")
    expect(login(BALANCER, 7003, header_for("127.0.0.1"), tls="off"), "10.77.0.219")
    expect(login(BALANCER, 7003, tls="off")[:5], "08P01", "no header")
    expect(login(200, 7003, header_for("192.0.2.7"), tls="off")[:5], "08P01", "not listed")
    expect(login(BALANCER, 7003, 2 * header_for("192.0.2.7"), tls="off")[:5], "08P01", "two")
    expect(login(200, 7003, b"", **{"spilo.routed": "0"}), "10.77.0.200")

    for _ in range(6):
        expect(login(202, 7003, password="wrong")[:5], "28P01")
    expect(login(202, 7003), "10.77.0.202")
    log = (Path(os.environ["PGSSLROOTCERT"]).parent / "router3.log").read_text().splitlines()
    lines = [line for line in log if "from 10.77.0.202" in line]
    expect(["delayed" in line for line in lines], [False] * 4 + [True, True, False], lines)
    expect("login from 10.77.0.202 port" in lines[-1], True, lines)


def audit() -> None:
    """An LDAP role keeps its name in each kind of move, and its old password is soon given up."""
    tester = {"user": "tester", "password": "first"}
    expect(login(200, 7003, user="tester", password="wrong")[:5], "28000")
    client = Remote(200, 7003, "", "", b"", **tester)
    port = client.socket.getsockname()[1]
    expect(client.ask("SET ROLE reader"), "")

    def check(event: str) -> None:
        own = "SELECT client_addr, client_port FROM pg_stat_activity WHERE pid = pg_backend_pid()"
        expect(client.ask(f"{ADDRESS}, current_user, '{event}'"), f"10.77.0.200|reader|{event}")
        expect(client.ask(f"SET LOCAL ROLE NONE; {own}"), f"10.77.0.200|{port}", event)
        do(f"is_audited 10.77.0.200 {event}")

    check("login")
    expect(do(rf"count_sessions tester.*\t10.77.0.200(:|\t){port}\t10.77.0.1\t"), "1")
    do("switch_over 1")
    check("switchover")
    do("is_audited 10.77.0.200 SET role TO 'reader'")
    do("strike_leader kill_node")
    do("revive_leader")
    check("crash")
    others = [Remote(201, 7003) for _ in range(100)]
    soon(lambda: do("count_sessions tester.*sleeping"), 1)
    for other in others:
        other.close()
    check("sleep")

    clients = [client, *(Remote(200 + at, 7003, "", "", b"", **tester) for at in range(8))]
    do("start_directory second")
    do("switch_over 1")
    for client in clients:
        expect(outcome(lambda: client.ask("SELECT 1"))[:5], "57P01")
    binds = do("count_failed_binds")
    expect(binds in ("1", "2"), True, binds)  # 2 if the switchover has taken 10 s
    expect(login(200, 7003, user="tester", password="second"), "10.77.0.200")


if __name__ == "__main__":
    globals()[sys.argv[1]]()
    print("passed")
