#!/usr/bin/python3
"""Compares spilo-router with PgBouncer in session mode, and with PostgreSQL alone.

router.sh starts the cluster, and runs this script in its directory. README.md has the method.
"""
import argparse
import base64
import contextlib
import hashlib
import hmac
import json
import os
import pathlib
import random
import signal
import statistics
import string
import subprocess
import time
from dataclasses import dataclass
from typing import Callable, Iterator

WORK = pathlib.Path.cwd()
PASSWORD = "seKret-of-app"
PAUSE_MS = 250  # of a busy session, after each query


def run(*command: object, given: str = "") -> str:
    words = [str(word) for word in command]
    return subprocess.run(words, input=given, text=True, stdout=subprocess.PIPE, check=True).stdout


def wait_until(reached: Callable[[], object]) -> None:
    deadline = time.time() + 300
    while not reached():
        assert time.time() < deadline, "a step takes too long"
        time.sleep(0.25)


def members() -> list[dict[str, str]]:
    return list(json.loads(run("spiloctl", "-c", "n1.yml", "list", "-f", "json")))


def leader() -> tuple[int, int]:
    """The primary's port, and the process id of its postmaster."""
    (name,) = (it["Member"] for it in members() if it["Role"] == "Leader")
    lines = (WORK / name / "data/postmaster.pid").read_text().splitlines()
    return int(lines[3]), int(lines[0])


def as_superuser(port: int, sql: str) -> str:
    return run("psql", "-XAtq", f"host=127.0.0.1 port={port} user=postgres", "-c", sql).strip()


def count_sessions(port: int, condition: str = "true") -> int:
    sql = f"SELECT count(*) FROM pg_stat_activity WHERE usename = 'app' AND {condition}"
    return int(as_superuser(port, sql))


def cheap_secret() -> str:
    """Has one iteration, so that the clients' key derivation does not fill the machine."""
    salted = hashlib.pbkdf2_hmac("sha256", PASSWORD.encode(), b"salt", 1)
    stored = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    keys = stored, hmac.digest(salted, b"Server Key", "sha256")
    return "SCRAM-SHA-256$1:c2FsdA==$" + ":".join(base64.b64encode(it).decode() for it in keys)


def cpu(pid: int) -> float:
    """The seconds of all threads, from the clock that clock_getcpuclockid() would name."""
    return time.clock_gettime(~pid << 3 | 2)


def cpu_with_children(pid: int) -> float:
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")")[1].split()
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


@dataclass
class Target:
    port: int
    tls: bool
    pids: list[int]

    def address(self, user: str = "app") -> str:
        return (
            f"host=127.0.0.1 port={self.port} dbname=postgres user={user} password={PASSWORD} "
            f"sslmode={'require' if self.tls else 'disable'}"
        )

    def cpu(self) -> float:
        return sum(map(cpu, self.pids))

    def cpu_of_proxy_thread(self) -> float:
        threads = pathlib.Path(f"/proc/{self.pids[-1]}/task").iterdir()
        (thread,) = (it for it in threads if (it / "comm").read_text() == "spilo-proxy\n")
        return int((thread / "schedstat").read_text().split()[0]) / 1e9

    def kibibytes(self) -> int:
        texts = (pathlib.Path(f"/proc/{pid}/status").read_text() for pid in self.pids)
        return sum(int(text.split("RssAnon:")[1].split()[0]) for text in texts)

    def pgbench(self, script: str, *options: object, user: str = "app") -> list[str]:
        file = WORK / f"{hashlib.sha256(script.encode()).hexdigest()}.sql"
        file.write_text(script)
        return ["pgbench", "-n", "-f", str(file), *map(str, options), self.address(user)]


@contextlib.contextmanager
def background(command: list[str], end: int = signal.SIGTERM) -> Iterator[subprocess.Popen[bytes]]:
    with open(f"{command[0]}.log", "ab") as log:
        with subprocess.Popen(command, stdout=log, stderr=log) as process:
            try:
                yield process
            finally:
                process.send_signal(end)


def await_target(target: Target) -> None:
    command = ["psql", "-X", target.address(), "-c", ""]
    wait_until(lambda: subprocess.run(command, capture_output=True).returncode == 0)


@contextlib.contextmanager
def router(tls: bool) -> Iterator[Target]:
    settings = {
        "ACCESS": "host all plain all password; host all app all scram-sha-256",
        "RUN_DIR": WORK / "router",
        "SESSION_PORT": OPTIONS.ports[0],
        "STATUS_LISTEN": f"127.0.0.1:{OPTIONS.ports[1]}",
        "SSLMODE": "require" if tls else "disable",
        "CERTFILE": WORK / "tls.crt",
        "KEYFILE": WORK / "tls.key",
    }
    os.environ.update({f"SPILO_ROUTER_{name}": str(value) for name, value in settings.items()})
    with background(["spilo-router", "n1.yml"]) as process:
        target = Target(OPTIONS.ports[0], tls, [process.pid])
        await_target(target)
        target.pids.append(int(run("pgrep", "-P", process.pid)))
        time.sleep(5)  # the router gives back the memory of its start
        yield target


@contextlib.contextmanager
def pgbouncer(tls: bool) -> Iterator[Target]:
    mode = "require" if tls else "disable"
    (WORK / "users").write_text(f'"app" "{cheap_secret()}"\n')
    (WORK / "pgbouncer.ini").write_text(
        f"[databases]\n* = host=127.0.0.1 port={leader()[0]}\n[pgbouncer]\n"
        f"listen_addr = 127.0.0.1\nlisten_port = {OPTIONS.ports[2]}\nunix_socket_dir =\n"
        "auth_type = scram-sha-256\nauth_file = users\npool_mode = session\n"
        "max_client_conn = 2000\ndefault_pool_size = 2000\n"
        "log_connections = 0\nlog_disconnections = 0\n"
        f"client_tls_sslmode = {mode}\nserver_tls_sslmode = {mode}\n"
        "client_tls_cert_file = tls.crt\nclient_tls_key_file = tls.key\n"
    )
    with background(["pgbouncer", "pgbouncer.ini"], signal.SIGQUIT) as process:
        target = Target(OPTIONS.ports[2], tls, [process.pid])
        await_target(target)
        yield target


def show(what: str, value: float, baseline: float, unit: str, against: str) -> None:
    figures = f"{value:9.2f} {baseline:9.2f} {unit:5} {value / baseline:5.2f}"
    print(f"{what:56} {figures} x {against}", flush=True)


def with_tls(tls: bool) -> str:
    return "TLS" if tls else "no TLS"


Load = Callable[[Target], object]


def bench(script: str, mode: str, clients: int, count: int, threads: int = 1) -> Load:
    options = "-M", mode, "-c", clients, "-j", threads, "-t", count
    return lambda target: run(*target.pgbench(script, *options))


def compare(loads: dict[str, Load], with_rate: bool = False) -> None:
    """Runs each load through the router and PgBouncer in turns. The first turn is a warm-up."""

    def measure(load: Load, target: Target) -> tuple[float, float]:
        before = target.cpu()
        output = load(target)
        rate = float(str(output).split("tps = ")[1].split()[0]) if with_rate else 0
        return (target.cpu() - before) * 1000, rate

    for tls in True, False:
        with router(tls) as ours, pgbouncer(tls) as theirs:
            for name, load in loads.items():
                turns = [
                    measure(load, ours) + measure(load, theirs) for _ in range(OPTIONS.rounds + 1)
                ]
                medians = [statistics.median(it[at] for it in turns[1:]) for at in range(4)]
                own_cpu, own_rate, other_cpu, other_rate = medians
                show(f"CPU: {name}, {with_tls(tls)}", own_cpu, other_cpu, "ms", "PgBouncer")
                if with_rate:
                    show(f"rate: {name}, {with_tls(tls)}", own_rate, other_rate, "1/s", "PgBouncer")


# ---- the rows -----------------------------------------------------------------------------------


def idle() -> None:
    def cpu_in_a_minute(target: Target) -> float:
        before = target.cpu()
        time.sleep(10)
        return (target.cpu() - before) * 6000

    port, results = leader()[0], []
    for start in router, pgbouncer:
        with start(True) as target:
            alone, memory = cpu_in_a_minute(target), target.kibibytes()
            script = "SELECT repeat('x', 1500);\n\\sleep 1000 s"
            with background(target.pgbench(script, "-c", OPTIONS.sessions, "-t", 1)):
                wait_until(lambda: count_sessions(port, "query ~ 'repeat'") == OPTIONS.sessions)
                time.sleep(5)
                results.append((alone, cpu_in_a_minute(target), target.kibibytes() - memory))
        wait_until(lambda: count_sessions(port) == 0)

    ours, theirs = results
    count = OPTIONS.sessions
    show("CPU in a minute without sessions", ours[0], theirs[0], "ms", "PgBouncer")
    show(f"CPU in a minute with {count} idle sessions", ours[1], theirs[1], "ms", "PgBouncer")
    show("memory of an idle session, TLS", ours[2] / count, theirs[2] / count, "KiB", "PgBouncer")


def roles() -> None:
    port = leader()[0]

    def cpu_in_a_minute(count: int) -> float:
        create = "CREATE ROLE %1$I LOGIN PASSWORD %2$L; ALTER ROLE %1$I SET search_path = %1$I"
        as_superuser(
            port,
            f"""DO $$DECLARE name text; BEGIN
              FOR name IN SELECT 'r' || generate_series(1, {count})
                  EXCEPT SELECT rolname FROM pg_roles LOOP
                EXECUTE format('{create}', name, '{cheap_secret()}');
              END LOOP; END$$""",
        )
        await_target(Target(OPTIONS.ports[0], True, []))
        link = "SELECT pid FROM pg_stat_activity WHERE application_name = 'spilo-router'"
        backend = int(as_superuser(port, link))
        script = "SELECT pg_current_xact_id();"  # the primary commits meanwhile
        with background(Target(port, False, []).pgbench(script, "-R", 10, "-T", 3600)):
            time.sleep(3)
            before = cpu(backend)
            time.sleep(2 * OPTIONS.rounds)
            return (cpu(backend) - before) * 30_000 / int(OPTIONS.rounds)

    with router(True):
        few, many = (cpu_in_a_minute(count) for count in (300, 3000))
    show("CPU of the primary in a minute, with 3,000 roles", many, few, "ms", "300 roles")
    as_superuser(port, "DROP ROLE " + ",".join(f"r{number + 1}" for number in range(3000)))


def logins() -> None:
    port, postmaster = leader()
    count = 50 * OPTIONS.rounds

    def milliseconds(target: Target, user: str) -> tuple[float, float]:
        before = target.cpu(), cpu_with_children(postmaster)
        run(*target.pgbench("SELECT 1;", "-C", "-t", count, user=user))
        after = target.cpu(), cpu_with_children(postmaster)
        return (after[0] - before[0]) * 1000 / count, (after[1] - before[1]) * 1000 / count

    for tls in True, False:
        with router(tls) as target:
            for user, method in ("app", "SCRAM"), ("plain", "password"):
                alone = milliseconds(Target(port, tls, []), "app")[1]
                own, server = milliseconds(target, user)
                what = f"CPU of a login, {method}, {with_tls(tls)}; the router has {own:.2f}"
                show(what, own + server, alone, "ms", "PostgreSQL alone")


def shapes() -> None:
    chance = random.Random(OPTIONS.seed)

    def text(least: int, most: int) -> str:
        return "".join(chance.choices(string.ascii_letters + " ", k=chance.randint(least, most)))

    def statement(least: int, most: int) -> str:
        return f"SELECT length('{text(least, most)}');"

    def rows(count: int, least: int, most: int) -> str:
        return f"SELECT n, '{text(least, most)}' FROM generate_series(1, {count}) n"

    def psql(sql: str, given: str = "") -> Load:
        return lambda it: run("psql", "-Xq", "-o", os.devnull, it.address(), "-c", sql, given=given)

    loads = {}
    for mode in "simple", "extended":
        loads[f"short queries, {mode}"] = bench(statement(5, 20), mode, 4, 600)
        loads[f"2 kB queries, {mode}"] = bench(statement(2000, 2400), mode, 4, 600)
        loads[f"1 MB statements, {mode}"] = bench(statement(900_000, 1_000_000), mode, 1, 8)
        loads[f"10 MB statements, {mode}"] = bench(statement(9_000_000, 10_000_000), mode, 1, 1)
    loads["short queries, 64 clients"] = bench(statement(5, 20), "prepared", 64, 150)
    loads["many small rows"] = bench(rows(100_000, 1, 10), "simple", 1, 3)
    loads["rows of 1 kB"] = bench(rows(1000, 900, 1100), "simple", 1, 20)
    loads["rows of 1 MB"] = bench(rows(10, 900_000, 1_000_000), "prepared", 1, 3)
    loads["COPY TO"] = psql(f"COPY ({rows(200_000, 40, 60)}) TO STDOUT")
    loads["COPY FROM"] = psql("COPY lines FROM STDIN WHERE false", (text(90, 110) + "\n") * 200_000)

    compare(loads)


def pipelines() -> None:
    chance = random.Random(OPTIONS.seed)

    def pipeline(count: int, *around: str) -> str:
        statements = [f"SELECT :client_id + {chance.randint(1, 10**9)};" for _ in range(count)]
        return "\n".join(
            ["\\startpipeline", *around[:1], *statements, *around[1:], "\\endpipeline"]
        )

    compare(
        {
            "pipelines of 100, prepared": bench(pipeline(100), "prepared", 4, 150),
            "the same in a transaction": bench(pipeline(100, "BEGIN;", "END;"), "prepared", 4, 150),
            "pipelines of 10, prepared": bench(pipeline(10), "prepared", 4, 500),
            "pipelines of 100, extended": bench(pipeline(100), "extended", 4, 50),
        }
    )


def clients() -> None:
    compare({"80 clients": bench("SELECT :client_id;", "prepared", 80, 250, 2)}, with_rate=True)


def latencies(command: list[str], meanwhile: Callable[[], float]) -> tuple[list[float], int]:
    """The sorted milliseconds of pgbench's transactions, and the number of its closed sessions."""
    log = WORK / "pgbench.log"
    log.write_text("")
    logging = ["pgbench", "-T", "3600", "-l", "--log-prefix", "times", *command[1:]]
    with background(logging, signal.SIGALRM) as process:
        began = meanwhile()
    times = WORK / f"times.{process.pid}"
    lines = (line.split() for line in times.read_text().splitlines())
    found = sorted(int(it[2]) / 1000 for it in lines if int(it[4]) + int(it[5]) / 1e6 > began)
    return found, log.read_text().count("error: client")


def switchover() -> None:
    def longest_wait(target: Target, sessions: int, named: bool) -> tuple[float, int]:
        wait_until(lambda: all(it["State"] in ("running", "streaming") for it in members()))
        port = leader()[0]

        def switch() -> float:
            wait_until(lambda: count_sessions(port, "query ~ 'lines'") == sessions)
            time.sleep(2)
            standby = next(it["Member"] for it in members() if it["Role"] != "Leader")
            began = time.time()
            candidate = ["--candidate", standby] if named else []
            run("spiloctl", "-c", "n1.yml", "switchover", "--force", *candidate)
            return began

        script = f"SELECT count(*) FROM lines;\n\\sleep {PAUSE_MS} ms"
        times, closed = latencies(target.pgbench(script, "-M", "prepared", "-c", sessions), switch)
        return (times[-1] - PAUSE_MS) / 1000, closed

    count = OPTIONS.sessions
    with router(True) as target:
        for named, how in (True, "with"), (False, "without"):
            few, many = (longest_wait(target, it, named) for it in (count // 10, count))
            what = f"switchover {how} candidate, {count} sessions; {few[1] + many[1]} closed"
            show(what, many[0], few[0], "s", "a tenth of the sessions")


def cores() -> None:
    def show_share(what: str, command: list[str]) -> None:
        before = target.cpu_of_proxy_thread(), target.cpu()
        run(*command)
        used = target.cpu_of_proxy_thread() - before[0], target.cpu() - before[1]
        show(f"CPU of the proxy's thread: {what}", used[0], used[1], "s", "all threads")

    def burst(target: Target) -> list[str]:
        return target.pgbench("SELECT 1;", "-C", "-c", 8, "-j", 8, "-t", 20 * OPTIONS.rounds)

    def delay_in_burst(target: Target) -> float:
        def log_in() -> float:
            time.sleep(1)
            began = time.time()
            run(*burst(target))
            return began

        times = latencies(target.pgbench("SELECT 1;\n\\sleep 2 ms"), log_in)[0]
        return times[len(times) * 9 // 10] - 2

    with router(True) as target:
        show_share("logins", burst(target))
        show_share("queries", target.pgbench("SELECT 1;", "-c", 100, "-j", 2, "-t", 300))
        delays = delay_in_burst(target), delay_in_burst(Target(leader()[0], True, []))
    show("a query in a burst of logins, 90th percentile", *delays, "ms", "PostgreSQL alone")


if __name__ == "__main__":
    ROWS = {
        row.__name__: row
        for row in (idle, roles, logins, shapes, pipelines, clients, cores, switchover)
    }
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ports", nargs=3, type=int, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=ROWS)
    parser.add_argument("--seed", type=int, default=1, help="chooses the texts and their sizes")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--sessions", type=int, default=1000, help="at most 1100")
    OPTIONS = parser.parse_args()

    as_superuser(
        leader()[0],
        f"CREATE ROLE app LOGIN PASSWORD '{cheap_secret()}';"
        f"CREATE ROLE plain LOGIN PASSWORD '{PASSWORD}';"
        "CREATE TABLE lines (line text); GRANT ALL ON lines TO app",
    )
    print(f"{'':56} {'router':>9} {'baseline':>9}")
    for name in OPTIONS.rows:
        ROWS[name]()
