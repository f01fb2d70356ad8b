"""The machines of run.sh: their state, and their faults."""
import argparse
import base64
import fcntl
import http.client
import json
import os
import signal
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, ContextManager, TypeVar

NODES = (1, 2, 3)
APPLICATION = 9
WORK = Path("/run/site")
REST_PORT, ETCD_PORT = 8008, 2379
Link = tuple[int, int]  # from a machine to another one
now = time.monotonic


class Failure(Exception):
    pass


def address(machine: int) -> str:
    return f"10.0.0.{machine}"


def others(node: int) -> list[int]:
    return [other for other in NODES if other != node]


def both_ways(machine: int, peers: Iterable[int]) -> set[Link]:
    return {link for peer in peers for link in ((machine, peer), (peer, machine))}


def say(text: str) -> None:
    print(time.strftime("%T"), text)


def run(*command: object, stdin: str = "") -> str:
    words = [str(word) for word in command]
    done = subprocess.run(words, input=stdin, text=True, capture_output=True)
    if done.returncode != 0:
        raise Failure(f"{' '.join(words)}: {done.stderr}")
    return done.stdout


def postgres_program(name: str) -> str:
    return f"{os.environ['POSTGRES_PROGRAMS']}/{name}"


def wait_until(what: str, condition: Callable[[], object], pause: float = 0.25) -> None:
    """A machine that does not answer, or an incomplete answer, counts as false."""
    end, problem = now() + 240, ""
    while now() < end:
        try:
            if condition():
                return
        except (OSError, http.client.HTTPException, KeyError, ValueError) as error:
            problem = f" ({error!r})"
        time.sleep(pause)
    raise Failure(f"not reached in time: {what}{problem}")


def processes() -> Iterator[tuple[int, str, str]]:
    """Each process with its network namespace and its command line."""
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):
            line = Path(f"/proc/{pid}/cmdline").read_text(errors="replace")
            yield int(pid), os.readlink(f"/proc/{pid}/ns/net"), line.replace("\0", " ")


def send(number: signal.Signals, pids: Iterable[int]) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


class Site:
    """The cluster of spilo-setup on the machines 1 to 3, and the application's machine.

    `disks` is the directory for the images of their disks. Empty: their files are in memory.
    """

    nodes: tuple[int, ...] = NODES

    def __init__(self, disks: str) -> None:
        os.chdir(WORK)  # the printed strings have relative paths
        self.disks = disks
        self.answers = open(4)
        self.sessions: dict[tuple[int, int], http.client.HTTPSConnection] = {}
        self.make_cluster()
        self.local_string = (WORK / "local.string").read_text().strip()
        self.remote_string = (WORK / "remote.string").read_text().strip()
        self.tls = ssl.create_default_context(cafile=WORK / "demo/ca.crt")
        self.tls.load_cert_chain(WORK / "demo/certificates/n1.pem")
        self.defaults: dict[str, Any] = self.ask(1, "/config")
        self.changes: dict[str, Any] = {}
        self.grant_without_stall = self.grant(1)[0]

    def make_cluster(self) -> None:
        self.order("make_cluster", self.disks)

    def order(self, *words: object) -> None:
        """Lets run.sh run a command. If that fails, run.sh ends this program."""
        os.write(3, (" ".join(map(str, words)) + "\n").encode())
        self.answers.readline()

    def ask(self, node: int, path: str, port: int = REST_PORT, body: object = None) -> Any:
        session = self.sessions.pop((node, port), None) or http.client.HTTPSConnection(
            address(node), port, context=self.tls, timeout=3
        )
        if body is None:
            session.request("GET", path)
        else:
            session.request("POST", path, json.dumps(body))
        answer = json.load(session.getresponse())
        self.sessions[node, port] = session  # a failed session is not used again
        return answer

    def setting(self, name: str) -> Any:
        return self.changes.get(name, self.defaults.get(name))

    @property
    def ttl(self) -> int:
        return int(self.setting("ttl") or 10)

    def configure(self, changes: dict[str, Any]) -> None:
        """Only these settings then differ from those of spilo-setup. None removes a setting."""
        if changes == self.changes:
            return
        wanted = {key: self.defaults.get(key) for key in self.changes} | changes
        options = [f"--set={key}={json.dumps(value)}" for key, value in wanted.items()]
        self.order("ctl edit-config --force", *options)
        self.changes = changes

    def grant(self, node: int) -> tuple[int, int]:
        """The number and the holder in the store's key `term`, read through this machine."""
        body = {"key": base64.b64encode(b"/service/demo/term").decode()}
        found: list[Any] = []

        def read() -> bool:
            found.extend(self.ask(node, "/v3/kv/range", ETCD_PORT, body)["kvs"])
            return True

        wait_until(f"etcd answers on machine {node}", read)
        term = json.loads(base64.b64decode(found[0]["value"]))
        return term["number"], int(term["holder"][1:])

    def is_whole(self) -> bool:
        """Both standbys stream, the store names each node, and the lease has the right length."""
        leader = self.grant(1)[1]
        status = self.ask(leader, "/patroni")
        streams = [row for row in status["replication"] if row["state"] == "streaming"]
        modes = sorted(row["sync_state"] for row in streams)
        quorum = self.setting("synchronous_mode") == "quorum"
        members = self.ask(leader, "/cluster")["members"]
        return (
            modes == (["quorum", "quorum"] if quorum else ["async", "sync"])
            and sorted(row["state"] for row in members) == ["running", "streaming", "streaming"]
            and len(self.ask(leader, "/failsafe")) == len(NODES)
            and self.ttl / 3 < status["spilo"]["lease_ms"] / 1000 <= self.ttl
        )

    def is_armed(self) -> bool:
        """All standbys would act on the silence of the leader."""
        answers = [self.ask(node, "/patroni") for node in self.nodes]
        states = [answer["spilo"].get("leader_probe") for answer in answers]
        has_promised = any(answer.get("failsafe_mode_is_active") for answer in answers)
        return states.count("armed") == len(self.nodes) - 1 and not has_promised

    def await_whole(self) -> int:
        """Returns the leader."""
        wait_until("all standbys stream", self.is_whole)
        return self.grant(1)[1]

    def await_armed(self) -> int:
        """Returns the leader."""
        self.await_whole()
        if self.setting("silence_timeout"):
            wait_until("all standbys are armed", self.is_armed)
        return self.await_whole()

    def move_etcd_leader(self, node: int) -> None:
        def leads() -> bool:
            states = {n: self.ask(n, "/v3/maintenance/status", ETCD_PORT, {}) for n in NODES}
            target = states[node]["header"]["member_id"]
            for n, state in states.items():
                if target != state["leader"] == state["header"]["member_id"]:
                    path = "/v3/maintenance/transfer-leadership"
                    self.ask(n, path, ETCD_PORT, {"targetID": target})
            return all(state["leader"] == target for state in states.values())

        wait_until(f"etcd's leader is on machine {node}", leads)

    def pids(self, machine: int, *names: str) -> list[int]:
        """The processes of a machine whose command line contains one of these names."""
        network = f"net:[{os.stat(f'/run/netns/machine{machine}').st_ino}]"
        return [
            pid
            for pid, its_network, line in processes()
            if its_network == network and any(name in line for name in names)
        ]

    def postmaster(self, node: int) -> list[int]:
        return self.pids(node, "/bin/postgres ")

    def server(self, node: int) -> list[int]:
        return self.pids(node, "/bin/postgres ", "postgres: ")

    def agent_and_guard(self, node: int) -> list[int]:
        return self.pids(node, "bin/spilod ", "spilo-guard")

    @contextmanager
    def hung_disks(self, nodes: Iterable[int]) -> Iterator[None]:
        disks = [WORK / f"disk{node}" for node in nodes]
        with ThreadPoolExecutor() as pool:  # a freeze first writes the dirty pages
            list(pool.map(lambda disk: run("fsfreeze", "--freeze", disk), disks))
        yield
        for disk in disks:
            run("fsfreeze", "--unfreeze", disk)

    def forget_stalls(self) -> None:
        """An agent replaces one stalled leader in ten minutes. Its successor knows of none."""
        if self.grant(1)[0] == self.grant_without_stall:
            return
        for node in others(self.await_whole()):
            self.order("on", node, "systemctl restart", f"spilod@n{node}")
            self.sessions.pop((node, REST_PORT), None)
            self.await_whole()

    def power_off(self, node: int) -> None:
        self.order("power_off", node)
        self.sessions = {key: value for key, value in self.sessions.items() if key[0] != node}
        if self.disks:
            self.lose_unflushed_writes(node)

    def lose_unflushed_writes(self, node: int) -> None:
        """FS_IOC_SHUTDOWN drops all that the file system has not sent to its device."""
        disk, inside = WORK / f"disk{node}", WORK / f"machine{node}/var/lib"
        device = run("findmnt", "-no", "SOURCE", disk).strip()
        fs_ioc_shutdown, without_flushing_the_log = 0x8004587D, 2
        top = os.open(disk, os.O_RDONLY)
        fcntl.ioctl(top, fs_ioc_shutdown, without_flushing_the_log.to_bytes(4, sys.byteorder))
        os.close(top)

        def is_free() -> bool:
            os.close(os.open(device, os.O_RDONLY | os.O_EXCL))
            return True

        with open(device, "rb"):  # a loop device vanishes with its last user
            run("umount", inside, disk)
            wait_until(f"{device} is not in use", is_free, 0.05)
            run("mount", device, disk)
        run("mount", "--bind", disk, inside)

    def power_on(self, node: int) -> None:
        self.order("power_on", node)

    def filter(self, machine: int, matches: Iterable[str], refuses: bool = False) -> None:
        """The machine drops or refuses the arriving packets that meet a match of iptables."""
        target = "-p tcp -j REJECT --reject-with tcp-reset" if refuses else "-j DROP"
        rules = "".join(f"-A INPUT -i eth0 {match} {target}\n" for match in matches)
        namespace = f"--net=/run/netns/machine{machine}"
        run("nsenter", namespace, "iptables-restore", stdin=f"*filter\n{rules}COMMIT\n")

    def cut(self, links: set[Link], refusing: Iterable[int] = ()) -> None:
        """Only these links are then cut. A machine boots without cuts.

        The machines in `refusing` answer with resets, which the other machines let through.
        """
        for machine in (*self.nodes, APPLICATION):
            if os.path.exists(f"/run/netns/machine{machine}"):
                sources = [a for a, b in links if b == machine and a not in refusing]
                self.filter(machine, [f"-s {address(a)}" for a in sources], machine in refusing)


AnySite = TypeVar("AnySite", bound=Site)


def started(options: argparse.Namespace, disks: str) -> ContextManager[Site]:
    return started_as(Site, options, disks)


@contextmanager
def started_as(kind: type[AnySite], options: argparse.Namespace, disks: str) -> Iterator[AnySite]:
    try:
        yield kind(disks)
    except Failure as failure:
        sys.exit(f"FAILED: {failure}")
    finally:
        if options.log:
            files = [f"--file={path}" for path in WORK.glob("machine*/var/log/journal/*/*")]
            options.log.write(run("journalctl", "--merge", "-o", "short-precise", *files))
            options.log.close()


def parser_of(name: str, description: str, table: dict[str, str]) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog=f"run.sh BIN {name}",
        description=description,
        epilog="\n".join(f"  {key:18} {text}" for key, text in table.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "--log", type=argparse.FileType("w"), help="write the journals of all machines to this file"
    )
    return parser
