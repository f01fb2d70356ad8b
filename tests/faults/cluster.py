"""A cluster of real nodes: configuration, agents that are restarted as by systemd, status."""
import base64
import json
import os
import signal
import subprocess
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from hosts import AS_POSTGRES, CLIENTS, NETWORK, OWNER, Host, wait_until
from journal import Journal
from setups import ARCHIVE, set_up
from stores import SCOPE, Store
from world import run

SQL_PORT, REST_PORT = 5432, 8008
REST_USER, REST_PASSWORD = "spilo", "rest-password"
PASSWORD = "superuser-password"


@dataclass(frozen=True)
class Settings:
    """What a cluster is created with."""

    nodes: int
    mode: str  # async, on, quorum; default: the files choose no mode and no timeout
    strict: bool
    ttl: int
    primary_start_timeout: int
    setups: tuple[str, ...]

    def synchronous_mode(self) -> str:
        return {"async": "off", "default": "null"}.get(self.mode, self.mode)


class Node(Host):
    def __init__(self, number: int, folder: Path, programs: Path) -> None:
        super().__init__(f"n{number}", number, folder)
        self.data = self.disk.top / "data"
        self.file = folder / f"{self.name}.yml"
        self.log = folder / f"{self.name}.log"
        self.temporary = folder / f"{self.name}.tmp"
        self.temporary.mkdir()
        run("chown", OWNER, str(self.temporary))
        self.program = programs / "spilod"
        self.agent: subprocess.Popen[bytes] | None = None
        self.wanted = False  # true: the agent is started again after it has ended
        self.awake = True  # the machine is neither off nor suspended
        self.power = threading.Lock()

    def configure(self, store: Store, settings: Settings, postgres: Path) -> None:
        rest, sql = f"{self.address}:{REST_PORT}", f"{self.address}:{SQL_PORT}"
        chosen: dict[str, object] = {
            "ttl": settings.ttl,
            "loop_wait": 2,
            "retry_timeout": max(settings.ttl // 2 - 1, 1),
            "primary_start_timeout": settings.primary_start_timeout,
            "synchronous_mode": settings.synchronous_mode(),
            "synchronous_mode_strict": settings.strict,
        }
        dynamic: dict[str, object] = {
            **({} if settings.mode == "default" else chosen),
            # The disks of these nodes are small.
            "postgresql": {
                "parameters": {
                    "max_connections": 100,
                    "max_wal_size": "96MB",
                    "min_wal_size": "32MB",
                    "wal_keep_size": "32MB",
                },
            },
        }
        access = [
            f"host all postgres {CLIENTS}/32 trust",
            f"host all,replication all {NETWORK} scram-sha-256",
            "local all all scram-sha-256",
        ]
        # A JSON document is also valid YAML.
        self.file.write_text(
            json.dumps(
                set_up(
                    {
                        "scope": SCOPE,
                        "name": self.name,
                        **store.section,
                        "restapi": {
                            "listen": rest,
                            "connect_address": rest,
                            "authentication": {"username": REST_USER, "password": REST_PASSWORD},
                        },
                        "bootstrap": {
                            "dcs": dynamic,
                            "initdb": [{"encoding": "UTF8"}, {"locale": "C"}, "data-checksums"],
                        },
                        "postgresql": {
                            "listen": sql,
                            "connect_address": sql,
                            "data_dir": str(self.data),
                            "bin_dir": str(postgres),
                            "pg_hba": access,
                            "parameters": {
                                "unix_socket_directories": str(self.disk.top),
                                "shared_buffers": "16MB",
                                "log_checkpoints": "off",
                            },
                            "authentication": {
                                "superuser": {"username": "postgres", "password": PASSWORD},
                                "replication": {
                                    "username": "replicator",
                                    "password": "other-password",
                                },
                            },
                        },
                    },
                    settings.setups,
                    self.name == f"n{settings.nodes}",
                ),
                indent=1,
            )
        )
        run("chown", OWNER, str(self.file))

    def start_agent(self) -> None:
        self.agent = self.start([str(self.program), str(self.file)], self.log, self.temporary)

    def end_agent(self, how: int, seconds: float = 180) -> None:
        """Ends the agent by a signal; it stays down until `wanted` is true again."""
        self.wanted = False
        if self.agent is not None:
            self.agent.send_signal(how)
            wait_until(
                lambda: self.agent is None or self.agent.poll() is not None,
                seconds,
                f"the agent of {self.name} ends on signal {how}",
            )

    def status(self, path: str = "patroni") -> dict[str, Any]:
        """Its answer to a GET of this path; empty without one."""
        login = base64.b64encode(f"{REST_USER}:{REST_PASSWORD}".encode()).decode()
        request = urllib.request.Request(
            f"http://{self.address}:{REST_PORT}/{path}", headers={"Authorization": f"Basic {login}"}
        )
        try:
            with urllib.request.urlopen(request, timeout=3) as answer:
                out = json.load(answer)
        except urllib.error.HTTPError as error:
            try:
                out = json.load(error)
            except ValueError:
                return {}
        except (OSError, ValueError):
            return {}
        return out if isinstance(out, dict) else {}


class Cluster:
    def __init__(
        self,
        folder: Path,
        programs: Path,
        postgres: Path,
        store: Store,
        settings: Settings,
        journal: Journal,
    ) -> None:
        self.store, self.settings, self.journal = store, settings, journal
        self.programs, self.folder = programs, folder
        self.nodes = [Node(n + 1, folder, programs) for n in range(settings.nodes)]
        for node in self.nodes:
            node.configure(store, settings, postgres)
        (folder / ARCHIVE).mkdir()
        run("chown", OWNER, str(folder / ARCHIVE))
        self.last_leader = self.nodes[0]
        self.over = threading.Event()

    def node(self, name: str) -> Node:
        return next(node for node in self.nodes if node.name == name)

    @contextmanager
    def running(self) -> Iterator[None]:
        """Starts all agents, and restarts each that ends, one second later as systemd does."""
        keeper = threading.Thread(target=self.keep_agents, name="systemd")
        for node in self.nodes:
            node.wanted = True
        keeper.start()
        try:
            yield
        finally:
            self.over.set()
            keeper.join()

    def keep_agents(self) -> None:
        ended: dict[str, float] = {}
        while not self.over.wait(0.1):
            for node in self.nodes:
                with node.power:
                    if (
                        node.agent is not None
                        and node.agent.poll() is None
                        or not (node.wanted and node.awake)
                    ):
                        ended.pop(node.name, None)
                    elif (
                        node.agent is None
                        or time.monotonic() - ended.setdefault(node.name, time.monotonic()) > 1
                    ):
                        node.start_agent()

    def status(self) -> dict[str, dict[str, Any]]:
        """The answers of all nodes, asked at the same time."""
        with ThreadPoolExecutor(len(self.nodes)) as pool:
            answers = pool.map(Node.status, self.nodes)
            return {node.name: answer for node, answer in zip(self.nodes, answers)}

    def leader(self) -> Node | None:
        for name, status in self.status().items():
            if status.get("role") == "primary" and status.get("state") == "running":
                self.last_leader = self.node(name)
                return self.last_leader
        return None

    def trouble(self) -> str:
        """Why the cluster is not healthy; empty when it is."""
        all_status = self.status()
        leaders = [
            name
            for name, status in all_status.items()
            if status.get("role") == "primary" and status.get("state") == "running"
        ]
        if len(leaders) != 1:
            return f"{len(leaders)} leaders; " + self.in_short(all_status)
        self.last_leader = self.node(leaders[0])
        timeline = all_status[leaders[0]].get("timeline")
        for name, status in all_status.items():
            if status.get("pause"):
                return f"{name} is paused"
            if name != leaders[0] and (
                status.get("replication_state") != "streaming" or status.get("timeline") != timeline
            ):
                return f"{name} does not stream; " + self.in_short(all_status)
        return ""

    def is_recorded(self) -> bool:
        """Whether the store names the leader, all nodes in `failsafe` and, in a synchronous mode,
        a standby that can lead. Until then the loss of a node's data can need an operator, as
        limits.md says."""
        listed = set(self.last_leader.status("failsafe")) == {node.name for node in self.nodes}
        if not listed and "no-failsafe" not in self.settings.setups:
            return False
        # Without --compat, a node would answer for a store that is away.
        members = self.ctl("--compat", "list", "-o", "json", seconds=20)[1]
        return '"Role": "Leader"' in members and (
            self.settings.mode == "async" or ' Standby"' in members
        )

    def in_short(self, all_status: dict[str, dict[str, Any]]) -> str:
        def one(status: dict[str, Any]) -> str:
            if not status:
                return "no answer"
            words = [
                str(status[key])
                for key in ("role", "state", "timeline", "replication_state")
                if key in status
            ]
            return f'{" ".join(words)} ({status.get("spilo", {}).get("summary")})'

        return "; ".join(f"{name}: {one(status)}" for name, status in all_status.items())

    def ctl(self, *arguments: str, seconds: float = 120) -> tuple[int, str]:
        """spiloctl with the configuration of a node: its exit status and all that it printed."""
        command = [
            *AS_POSTGRES,
            "--",
            str(self.programs / "spiloctl"),
            "-c",
            str(self.nodes[0].file),
            *arguments,
        ]
        try:
            done = subprocess.run(
                command,
                capture_output=True,
                text=True,
                cwd="/",
                stdin=subprocess.DEVNULL,
                timeout=seconds,
                env={**os.environ, "TMPDIR": str(self.nodes[0].temporary)},
            )
            return done.returncode, (done.stdout + done.stderr).strip()
        except subprocess.TimeoutExpired as expired:
            return -1, f"no end after {expired.timeout:.0f} s"

    def stop_all(self) -> None:
        """Ends all agents in order, replicas first."""
        leader = self.leader()
        for node in sorted(self.nodes, key=lambda one: one is leader):
            node.end_agent(signal.SIGTERM)
