"""clients.py BIN: plays a router that names its client, and clients that pretend. See answers.py."""
import hmac
import os
import random
import socket
import ssl
import struct
import subprocess
from pathlib import Path
from typing import Callable, Optional

import answers
import reporting_session
from answers import until

# isort: split
from protocol_client import Client, Message, message, texts
from session_states import expect, outcome

ADDRESS = "SELECT host(inet_client_addr()), inet_client_port()"
UNSIGNED = "57P03"
Answer = Callable[[bytes], bytes]


class Routed(Client):
    def __init__(self, answer: Answer, user: str = "app", password: str = "x") -> None:
        self.answer = answer
        startup = {"user": user, "spilo.routed": "1"}
        super().__init__("127.0.0.1", answers.primary.port, password, "off", **startup)

    def receive(self) -> Message:
        kind, body = super().receive()
        if kind != "R" or body[:4] != b"spil":
            return kind, body
        self.send(message("p", self.answer(body[4:])))
        return self.receive()


class RoutedWithCertificate(Routed):
    def connect(self) -> socket.socket:
        plain = super().connect()
        plain.sendall(struct.pack("!ii", 8, 80877103))
        assert plain.recv(1) == b"S"
        files = answers.primary.data / "server"
        context = ssl.create_default_context(cafile=f"{files}.crt")
        context.load_cert_chain(f"{files}.crt", f"{files}.key")
        return context.wrap_socket(plain, server_hostname="app")


def as_owner(*commands: str) -> None:
    for command in commands:
        expect(answers.primary.own.ask(command), "", command)


def log() -> str:
    return Path(f"{answers.primary.data}.log").read_text()


def reload(*commands: str) -> None:
    def loaded() -> str:
        return answers.primary.client().ask("SELECT pg_conf_load_time()")

    before = loaded()
    as_owner(*commands)
    answers.primary.own.ask("SELECT pg_reload_conf()")
    until(lambda: loaded() != before, "the reload")


def use_rules(*rules: str) -> None:
    """The rules for 127.0.0.1 admit the router."""
    own = ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"]
    lines = [*rules, "host all app 127.0.0.1/32 scram-sha-256", *own, ""]
    (answers.primary.data / "pg_hba.conf").write_text("\n".join(lines))
    broken = "SELECT error FROM pg_hba_file_rules WHERE type IS NULL"
    expect(answers.primary.own.ask(broken), "")
    reload()


def key_of(role: str, **startup: str) -> str:
    return answers.primary.client(user=role, **startup).ask("SHOW spilo.router_key")


def signed(address: str, key: Optional[str] = None, tls: bool = True) -> Answer:
    ticket, secret = (key or key_of("router")).split()
    name = texts(ticket, "4711", address) + bytes([tls, False]) + texts("")
    return lambda challenge: hmac.digest(secret.encode(), challenge + name, "sha256") + name


def login(answer: Answer, password: str = "x", kind: type[Routed] = Routed) -> str:
    def ask() -> str:
        client = kind(answer, password=password)
        found = client.ask(ADDRESS)
        client.close()
        return found

    return outcome(ask)


def test_server_shows_the_client() -> None:
    as_owner(
        "SET password_encryption = 'scram-sha-256'; CREATE ROLE app LOGIN PASSWORD 'x'",
        "CREATE ROLE router LOGIN PASSWORD 'x'; ALTER ROLE router SET spilo.router = '4'",
        "ALTER ROLE router SET spilo.checks_clients = true",
    )
    use_rules()
    own = "SELECT client_addr, client_port FROM pg_stat_activity WHERE pid = pg_backend_pid()"
    for address in "192.0.2.7", "2001:db8::7":
        client = Routed(signed(address))
        expect([client.ask(ADDRESS), client.ask(own)], [f"{address}|4711"] * 2)
        expect(client.ask("SELECT 1 / 0"), "22012")
        assert f"[{address}] ERROR:  division by zero" in log()
        assert f"routed: host={address} port=4711 router=127.0.0.1" in log()
    expect(login(signed("")).split("|")[0], "127.0.0.1")
    expect(login(signed("192.0.2.8"), password="y")[:5], "28P01")
    assert "[192.0.2.8] FATAL:  password authentication failed" in log()


def test_only_a_router_gets_a_key() -> None:
    expect(key_of("app", password="x"), "")
    expect(key_of("app", password="x", options="-c spilo.router=4"), "")
    client = answers.primary.client(user="app", password="x")
    expect(client.ask("SET spilo.proxy = 4; SHOW spilo.router_key"), "")
    expect(client.ask("ALTER ROLE app SET spilo.router = 4"), "42501")
    expect(client.ask("SHOW spilo.logged_clients"), "42501")


def test_signature_serves_one_login() -> None:
    right, recorded = signed("192.0.2.7"), []

    def record(challenge: bytes) -> bytes:
        recorded.append(right(challenge))
        return recorded[0]

    expect(login(record), "192.0.2.7|4711")
    expect(login(record)[:5], UNSIGNED)
    expect(login(lambda it: right(it).replace(b"192.0.2.7", b"192.0.2.9"))[:5], UNSIGNED)
    ticket, secret = key_of("router").split()
    for key in f"{ticket} {'0' * 64}", f"l{ticket[1:]} {secret}", f"c10 {secret}":
        expect(login(signed("192.0.2.7", key))[:5], UNSIGNED, key)


def test_key_ends_with_the_account() -> None:
    for change, undo in ("PASSWORD 'y'", "LOGIN"), ("NOLOGIN", "LOGIN"):
        earlier = signed("192.0.2.7")
        as_owner(f"ALTER ROLE router {change}")
        expect(login(earlier)[:5], UNSIGNED, change)
        as_owner(f"ALTER ROLE router {undo}")


def test_damaged_answers_are_refused() -> None:
    chance, right = random.Random(os.environ.get("SEED", "1")), signed("192.0.2.7")

    def damaged(challenge: bytes) -> bytes:
        whole = right(challenge)
        at = chance.randrange(len(whole))
        flipped = whole[:at] + bytes([whole[at] ^ chance.randrange(1, 256)]) + whole[at:][1:]
        return chance.choice([whole[:at], flipped, whole + bytes(chance.choice([1, 2000]))])

    use_rules("host all app 127.0.0.1/32 trust")
    for number in range(60):
        expect(login(damaged)[:5] in (UNSIGNED, "reset"), True, number)
    assert "terminated by signal" not in log()


def test_rules_apply_to_the_client() -> None:
    ldap = "ldap ldapserver=127.0.0.1 ldapprefix=cn="
    methods = {"reject": False, "trust": True, "md5": True, "ident": False, ldap: False}
    rules = [f"host all app 192.0.2.{at}/32 {method}" for at, method in enumerate(methods)]
    use_rules(
        *rules, "hostnossl all app 192.0.2.20/32 reject", "hostssl all app 192.0.2.21/32 reject"
    )
    for at, (method, admits) in enumerate(methods.items()):
        expect(login(signed(f"192.0.2.{at}"))[:5], "192.0" if admits else "28000", method)
    for at, tls, admits in (
        (20, True, True),
        (20, False, False),
        (21, False, False),
        (22, False, True),
    ):
        expect(login(signed(f"192.0.2.{at}", tls=tls))[:5], "192.0" if admits else "28000", at)


def test_local_client_has_the_routers_certificate() -> None:
    data = answers.primary.data
    command = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=app"
    command += " -keyout server.key -out server.crt"
    subprocess.run(command.split(), cwd=data, check=True, capture_output=True)
    for file in data.glob("server.*"):
        os.chown(file, data.stat().st_uid, data.stat().st_gid)
    reload("ALTER SYSTEM SET ssl = on", "ALTER SYSTEM SET ssl_ca_file = 'server.crt'")
    for method in "scram-sha-256 clientcert=verify-ca", "md5 clientcert=verify-full", "cert":
        use_rules(f"hostssl all app all {method}")
        for address, result in ("", "127.0"), ("192.0.2.7", "28000"):
            expect(login(signed(address), kind=RoutedWithCertificate)[:5], result, method)
        # This login has passed another rule.
        expect(login(signed(""))[:5], "28000", method)


def test_earlier_router_role_only_logs() -> None:
    def logged() -> str:
        return answers.primary.own.ask("SHOW spilo.logged_clients")

    use_rules("host all app 192.0.2.0/24 reject")
    as_owner("ALTER ROLE router RESET spilo.checks_clients")
    for at in [1, *range(20), 19]:
        expect(login(signed(f"192.0.2.{at}")), f"192.0.2.{at}|4711")
    names = [f"role app in database postgres from 192.0.2.{at}" for at in range(4, 20)]
    rest = """4 not listed here (search the server's log for "The client is admitted until")"""
    expect(logged(), ", ".join([*names, f"and {rest}"]))
    assert "HINT:  The client is admitted until" in log()
    reload("ALTER SYSTEM SET spilo.client_rules = enforce")
    expect(login(signed("192.0.2.1"))[:5], "28000")
    use_rules()
    expect(login(signed("192.0.2.4")), "192.0.2.4|4711")
    expect(logged(), ", ".join([*names[1:], f"and {rest}"]))
    for at in range(5, 20):
        login(signed(f"192.0.2.{at}"))
    expect(logged(), rest)


def test_restore_reaches_the_log() -> None:
    reporting_session.PORT = answers.primary.port
    reload("ALTER SYSTEM SET log_statement = 'all'")
    secret = "SELECT set_config('app.token', reverse('terKes'), false)"
    session = reporting_session.prepared(["SET search_path = a, b", secret, "SET ROLE app"])
    session.move()
    expect(session.ask("SHOW search_path; SELECT current_user"), "a, b,app")
    for text in "search_path TO 'a, b'", "role TO 'app'", "app.token TO <not logged>":
        assert f"statement: SET {text} /* restored by the router */" in log(), text
    assert "seKret" not in log()


def test_role_changes_are_counted() -> None:
    def count(server: answers.Server) -> str:
        return server.own.ask("SHOW spilo.role_changes")

    def is_counted(writer: Client, *commands: str) -> bool:
        for command in commands[:-1]:
            expect(writer.ask(command), "", command)
        before = count(answers.primary), count(answers.standby)
        expect(writer.ask(commands[-1]), "", commands[-1])
        if count(answers.primary) == before[0]:
            return False
        until(lambda: count(answers.standby) != before[1], f"the replay of {commands}")
        return True

    answers.primary.own.ask("CREATE DATABASE spilo_router")
    routers, other = answers.primary.client(database="spilo_router"), answers.primary.client()
    expect(routers.ask("CREATE TABLE admitted (n int)"), "")
    assert is_counted(routers, "INSERT INTO admitted VALUES (1)")
    assert not is_counted(other, "INSERT INTO t VALUES (NULL)")
    for commands in (
        ["CREATE ROLE counted"],
        ["ALTER ROLE counted PASSWORD 'x'"],
        ["GRANT pg_read_server_files TO counted"],
        ["BEGIN; SAVEPOINT s; ALTER ROLE counted SET spilo.router = 1; RELEASE s", "COMMIT"],
        ["BEGIN; ALTER ROLE counted RESET ALL; PREPARE TRANSACTION 'r'", "COMMIT PREPARED 'r'"],
        ["UPDATE pg_authid SET rolcanlogin = true WHERE rolname = 'counted'"],
        ["DROP ROLE counted"],
    ):
        assert is_counted(other, *commands), commands


LIBRARY = "shared_preload_libraries=pg_stat_statements"  # has a hook for SET, as pgaudit does
answers.run_tests(globals(), "log_connections=on", "log_line_prefix='[%h] '", LIBRARY)
