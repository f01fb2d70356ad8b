"""The consensus stores, each as one server on the bridge, or as a file for SQLite."""
import base64
import http.client
import json
import os
import shutil
import signal
import socket
import sqlite3
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from hosts import AS_POSTGRES, OWNER, STORE, wait_until
from world import run

SCOPE = "faults"
LEADER_KEY = f"/service/{SCOPE}/leader"


class Store:
    """`section` is its part of a node's YAML. A store without `command` has no server."""

    section: dict[str, Any]
    command: list[str] = []
    ttls = 1  # a dead node's keys are free after so many ttls
    can_delete_leader = True

    def __init__(self, folder: Path) -> None:
        self.data = folder / "store"
        self.earlier = folder / "store.earlier"
        self.log = folder / "store.log"
        self.server: subprocess.Popen[bytes] | None = None
        self.data.mkdir()
        self.own(self.data)
        self.configure()

    def configure(self) -> None:
        """Writes what the server reads."""

    def ready(self) -> bool:
        return True

    def delete_leader(self) -> None:
        """Deletes the leader key, as an operator does who wants to hurry."""
        raise NotImplementedError

    def end_leaders_session(self) -> None:
        """Removes the leader key and the leader's member key at the same moment."""
        raise NotImplementedError

    def own(self, path: Path) -> None:
        run("chown", "-R", OWNER, str(path))

    def start(self) -> None:
        if self.command and self.server is None:
            with open(self.log, "ab") as output:
                self.server = subprocess.Popen(
                    [*AS_POSTGRES, "--", *self.command],
                    stdout=output,
                    stderr=subprocess.STDOUT,
                    stdin=subprocess.DEVNULL,
                    start_new_session=True,
                    cwd="/",
                )
        wait_until(self.ready, 120, f"the store answers; see {self.log}")

    def stop(self) -> None:
        if self.server is not None:
            self.server.kill()
            self.server.wait()
            self.server = None

    def freeze(self) -> None:
        if self.server is not None:
            self.server.send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        if self.server is not None:
            self.server.send_signal(signal.SIGCONT)

    def copy(self) -> None:
        """Takes a copy that `restore` brings back; the server is away for a moment."""
        self.stop()
        shutil.rmtree(self.earlier, ignore_errors=True)
        shutil.copytree(self.data, self.earlier)
        self.start()

    def restore(self) -> None:
        self.stop()
        shutil.rmtree(self.data)
        self.earlier.rename(self.data)
        self.own(self.data)
        self.start()

    def start_empty(self) -> None:
        shutil.rmtree(self.data)
        self.data.mkdir()
        self.own(self.data)
        self.start()


def request(port: int, method: str, path: str, body: str = "") -> tuple[int, bytes]:
    """The status and the body of an answer; the status is 0 without one."""
    connection = http.client.HTTPConnection(STORE, port, timeout=5)
    try:
        connection.request(method, path, body)
        answer = connection.getresponse()
        return answer.status, answer.read()
    except (OSError, http.client.HTTPException):
        return 0, b""
    finally:
        connection.close()


class Etcd(Store):
    section = {"etcd3": {"hosts": [f"{STORE}:2379"]}}
    leader = json.dumps({"key": base64.b64encode(LEADER_KEY.encode()).decode()})

    def configure(self) -> None:
        clients, peers = f"http://{STORE}:2379", f"http://{STORE}:2380"
        self.command = [
            "etcd",
            "--name",
            "e1",
            "--data-dir",
            str(self.data),
            "--listen-client-urls",
            clients,
            "--advertise-client-urls",
            clients,
            "--listen-peer-urls",
            peers,
            "--initial-advertise-peer-urls",
            peers,
            "--initial-cluster",
            f"e1={peers}",
        ]

    def ready(self) -> bool:
        return request(2379, "GET", "/health")[0] == 200

    def delete_leader(self) -> None:
        request(2379, "POST", "/v3/kv/deleterange", self.leader)

    def end_leaders_session(self) -> None:
        status, found = request(2379, "POST", "/v3/kv/range", self.leader)
        for key in json.loads(found).get("kvs", []) if status == 200 else []:
            request(2379, "POST", "/v3/lease/revoke", json.dumps({"ID": key["lease"]}))


class Consul(Store):
    section = {"consul": {"host": f"{STORE}:8500", "register_service": True}}
    ttls = 2

    def configure(self) -> None:
        settings = {
            "server": True,
            "bootstrap_expect": 1,
            "node_name": "c1",
            "data_dir": str(self.data),
            "bind_addr": STORE,
            "client_addr": STORE,
            "session_ttl_min": "1s",
            "performance": {"raft_multiplier": 1},
            "disable_update_check": True,
            "ports": {"http": 8500, "dns": -1, "grpc": -1, "serf_wan": -1},
        }
        file = self.data.with_suffix(".json")
        file.write_text(json.dumps(settings))
        program = shutil.which("consul", path=f'{os.environ["PATH"]}:/var/cache/spilo')
        if program is None:
            raise RuntimeError("there is no consul here; tests/run.sh installs it")
        self.command = [program, "agent", f"-config-file={file}"]

    def ready(self) -> bool:
        return request(8500, "GET", "/v1/kv/?keys&consistent")[0] in (200, 404)

    def delete_leader(self) -> None:
        request(8500, "DELETE", f"/v1/kv{LEADER_KEY}")

    def end_leaders_session(self) -> None:
        status, found = request(8500, "GET", f"/v1/kv{LEADER_KEY}")
        for key in json.loads(found) if status == 200 else []:
            request(8500, "PUT", f'/v1/session/destroy/{key["Session"]}')


class Zookeeper(Store):
    section = {"zookeeper": {"hosts": [f"{STORE}:2181"]}}

    def configure(self) -> None:
        file = self.data.with_suffix(".cfg")
        file.write_text(
            "\n".join(
                [
                    "tickTime=500",
                    "initLimit=60",
                    "syncLimit=20",
                    f"dataDir={self.data}",
                    "clientPort=2181",
                    f"clientPortAddress={STORE}",
                    "admin.enableServer=false",
                    "maxClientCnxns=0",
                    "4lw.commands.whitelist=*",
                    "minSessionTimeout=1000",
                    "maxSessionTimeout=60000",
                    "",
                ]
            )
        )
        jars = [
            "zookeeper",
            "zookeeper-jute",
            "slf4j-api",
            "slf4j-simple",
            "netty-all",
            "metrics-core",
            "snappy-java",
        ]
        self.command = [
            "java",
            "-Xmx64m",
            "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1",
            "-XX:-UsePerfData",
            "-Dzookeeper.preAllocSize=1024",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
            "-cp",
            ":".join(f"/usr/share/java/{jar}.jar" for jar in jars),
            "org.apache.zookeeper.server.quorum.QuorumPeerMain",
            str(file),
        ]

    def ready(self) -> bool:
        try:
            with socket.create_connection((STORE, 2181), timeout=2) as connection:
                connection.sendall(b"srvr")
                return b"Mode: " in connection.recv(4096)
        except OSError:
            return False

    def delete_leader(self) -> None:
        with self.client() as client:
            client.delete(LEADER_KEY)

    def end_leaders_session(self) -> None:
        """Only its owner can end a session of ZooKeeper, so this deletes the session's keys."""
        with self.client() as client, client.transaction() as both:
            both.delete(f"/service/{SCOPE}/members/{client.get(LEADER_KEY)[0].decode()}")
            both.delete(LEADER_KEY)

    @contextmanager
    def client(self) -> Iterator[Any]:
        # Import the client here, because only runs on ZooKeeper need it.
        from kazoo.client import KazooClient  # type: ignore[import]
        from kazoo.exceptions import NoNodeError  # type: ignore[import]

        client = KazooClient(hosts=f"{STORE}:2181")
        client.start(timeout=10)
        try:
            yield client
        except NoNodeError:
            pass
        finally:
            client.stop()
            client.close()


class Sqlite(Store):
    can_delete_leader = False  # nothing but libspilo writes to this file

    def configure(self) -> None:
        self.file = self.data / "store.db"
        self.section = {"sqlite": {"path": str(self.file)}}

    def copy(self) -> None:
        self.backup(self.file, self.earlier)

    def restore(self) -> None:
        self.backup(self.earlier, self.file)

    def backup(self, source: Path, target: Path) -> None:
        """As `.backup` and `.restore` of the sqlite3 program do it: as one transaction."""
        old, new = (sqlite3.connect(path, timeout=30) for path in (source, target))
        try:
            old.backup(new)
        finally:
            old.close()
            new.close()


STORES: dict[str, type[Store]] = {
    "etcd": Etcd,
    "consul": Consul,
    "zookeeper": Zookeeper,
    "sqlite": Sqlite,
}
