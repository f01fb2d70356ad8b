"""The cluster of cluster.sh, and two servers of PostgreSQL alone beside it."""
import base64
import contextlib
import http.client
import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
NODES = ("n1", "n2", "n3")
PREFIX = "/service/demo/"
PATIENCE = 180  # seconds

Command = list[str]
Process = subprocess.Popen[str]


def until(condition: Callable[[], object], pause: float = 0.02) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"{condition.__qualname__} was not reached in time")
        time.sleep(pause)


def output_of(*commands: Command) -> str:
    # With a time limit, Python would poll for the end of the process, and so distort its time.
    return "".join(subprocess.check_output(one, text=True, cwd="/") for one in commands)


@contextlib.contextmanager
def running(command: Command) -> Iterator[Process]:
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def request(port: int, method: str, path: str, body: object = None) -> str:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, PATIENCE)) as server:
        server.request(method, path, None if body is None else json.dumps(body).encode())
        answer = server.getresponse()
        text = answer.read().decode()
    if answer.status >= 300:
        raise RuntimeError(f"{method} {path} answered {answer.status}: {text}")
    return text


def in_base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Cluster(contextlib.ExitStack):
    def __init__(self, binaries: Path, backups: bool) -> None:
        super().__init__()
        command = [str(HERE / "cluster.sh"), str(binaries), *(["backups"] if backups else [])]
        pipe = subprocess.PIPE
        shell = self.enter_context(subprocess.Popen(command, stdin=pipe, stdout=pipe))
        assert shell.stdout
        about = json.loads(shell.stdout.readline())
        self.binaries = binaries
        self.work, self.pg_bin = Path(about["work"]), Path(about["pg_bin"])
        self.as_user: Command = about["as_user"].split()
        self.store_port: int = about["store"]
        self.rest_ports: dict[str, int] = about["rest"]
        self.pg_ports: dict[str, int] = about["pg"]
        self.file = str(self.work / "n1.yml")
        os.environ.update(PGHOST="127.0.0.1", PGUSER="postgres", PGPASSWORD=about["password"])
        self.settle()

    # ---- commands

    def spiloctl(self, *words: str) -> Command:
        return [str(self.binaries / "spiloctl"), "-c", self.file, *words]

    def spilo_backup(self, *words: str) -> Command:
        file = str(self.work / f"{self.leader}.yml")
        return [*self.as_user, str(self.binaries / "spilo-backup"), "-c", file, *words]

    def patronictl(self, *words: str) -> Command:
        return ["patronictl", "-c", self.file, *words]

    def etcdctl(self, *words: str) -> Command:
        return ["etcdctl", f"--endpoints=127.0.0.1:{self.store_port}", *words]

    def pg(self, program: str, node: str, *words: str) -> Command:
        return [str(self.pg_bin / program), "-p", str(self.pg_ports[node]), *words]

    def psql(self, node: str, statement: str) -> Command:
        return self.pg("psql", node, "-XAtq", "-v", "ON_ERROR_STOP=1", "-c", statement, "postgres")

    # ---- the nodes and their store

    def rest(self, method: str, path: str, body: object = None, node: str = "") -> str:
        return request(self.rest_ports[node or self.leader], method, path, body)

    def ask_all(self, path: str) -> str:
        return "".join(self.rest("GET", path, node=node) for node in NODES)

    def status(self, node: str) -> Any:
        return json.loads(self.rest("GET", "/patroni", node=node))

    def settle(self) -> None:
        """Waits until both replicas stream and vote, and sets `leader` and `replica`."""

        def is_whole() -> bool:
            members = json.loads(self.rest("GET", "/cluster", node="n1"))["members"]
            real = [one for one in members if one["name"] in NODES]
            leaders = [one["name"] for one in real if one["role"] == "leader"]
            voters = [one["name"] for one in real if one["role"] == "quorum_standby"]
            if len(leaders) != 1 or len(voters) != 2:
                return False
            self.leader: str = leaders[0]
            self.replica: str = voters[0]
            timelines = {self.status(node).get("timeline") for node in NODES}
            return len(timelines) == 1 and all(map(self.streams, voters))

        until(is_whole, pause=0.05)

    def streams(self, node: str) -> bool:
        return bool(self.status(node).get("replication_state") == "streaming")

    def get(self, key: str) -> Any:
        body = {"key": in_base64(PREFIX + key)}
        found = json.loads(request(self.store_port, "POST", "/v3/kv/range", body)).get("kvs")
        return found and json.loads(base64.b64decode(found[0]["value"]))

    def put(self, values: Mapping[str, object]) -> int:
        """Writes up to 128 keys at once, and returns the store's new revision."""
        puts = [
            {"request_put": {"key": in_base64(PREFIX + key), "value": in_base64(json.dumps(value))}}
            for key, value in values.items()
        ]
        answer = json.loads(request(self.store_port, "POST", "/v3/kv/txn", {"success": puts}))
        return int(answer["header"]["revision"])

    # ---- PostgreSQL alone

    def data(self, node: str) -> Path:
        return self.work / node / "data"

    def pg_ctl(self, node: str, *words: str) -> Command:
        data = self.data(node)
        options = ["-s", "-D", str(data), "-l", f"{data}.log", "-o", f"-p {self.pg_ports[node]}"]
        return [*self.as_user, str(self.pg_bin / "pg_ctl"), *options, *words]

    def copy_alone(self, source: str, node: str) -> list[Command]:
        options = ["-R", "-c", "fast", "-D", str(self.data(node))]
        copy = [*self.as_user, *self.pg("pg_basebackup", source, *options)]
        return [copy, self.pg_ctl(node, "start")]

    def pair_alone(self) -> tuple[str, str]:
        """Returns a primary and its standby. Creates them, or starts the stopped old primary."""
        if not self.data("a1").exists():
            options = ["-k", "-A", "trust", "-U", "postgres", "--no-locale", "-E", "UTF8"]
            output_of([*self.as_user, str(self.pg_bin / "initdb"), *options, str(self.data("a1"))])
            with open(self.data("a1") / "postgresql.conf", "a") as file:
                print("max_connections = 600\nshared_buffers = 16MB", file=file)
                print("unix_socket_directories = ''\nwal_keep_size = 128MB", file=file)
            output_of(self.pg_ctl("a1", "start"), *self.copy_alone("a1", "a2"))

        def leads(node: str) -> bool:
            data = self.data(node)
            return (data / "postmaster.pid").exists() and not (data / "standby.signal").exists()

        primary, standby = ("a1", "a2") if leads("a1") else ("a2", "a1")
        data = self.data(standby)
        if not (data / "postmaster.pid").exists():
            output_of([*self.as_user, "touch", str(data / "standby.signal")])
            source = f"primary_conninfo = 'port={self.pg_ports[primary]}'\n"
            (data / "postgresql.auto.conf").write_text(source)
            output_of(self.pg_ctl(standby, "start"))
        self.until_replayed(primary, 1)
        return primary, standby

    def until_replayed(self, primary: str, standbys: int) -> None:
        count = "select count(*) from pg_stat_replication where replay_lsn = pg_current_wal_lsn()"
        until(lambda: int(output_of(self.psql(primary, count))) == standbys, pause=0.1)
