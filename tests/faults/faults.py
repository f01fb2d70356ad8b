"""Plays the faults of a schedule on a cluster, each in a thread of its own, and undoes them."""
import shutil
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from clients import Clients
from cluster import Cluster, Node
from hosts import CLIENTS, STORE, wait_until
from journal import now
from schedule import Event
from stores import Store

AGENT, GUARD, SERVER = "spilod", "spilo-guard", "server"


class Busy(Exception):
    """Another fault has hold of what this one needs, so it is left out."""


@dataclass
class Played:
    """What a checker must know of a fault that was played."""

    event: Event
    node: str
    begin: float
    end: float = float("inf")


@dataclass
class Notes:
    played: list[Played] = field(default_factory=list)
    skipped: int = 0
    promoted: list[Event] = field(default_factory=list)  # manual failovers that have succeeded
    awakenings: list[tuple[str, float]] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)


class Player:
    def __init__(self, cluster: Cluster, clients: Clients) -> None:
        self.cluster, self.clients = cluster, clients
        self.say = cluster.journal.say
        self.lock = threading.Lock()
        self.claims: set[str] = set()
        self.notes = Notes()
        self.stop = threading.Event()

    def play(self, events: list[Event]) -> Notes:
        """Returns when all faults are over and undone."""
        self.notes = Notes()
        began = now()
        threads = [
            threading.Thread(target=self.play_one, args=(event, began + event.at))
            for event in events
        ]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        return self.notes

    def play_one(self, event: Event, at: float) -> None:
        action: Callable[[Event, Node], Iterator[None]] = getattr(
            self, event.kind.replace("-", "_")
        )
        if self.stop.wait(max(at - now(), 0)):
            return
        node = self.target(event)
        name = f"{event.kind}, {node.name}" + (f" ({event.how})" if event.how else "")
        played = Played(event, node.name, now())
        try:
            with contextmanager(action)(event, node):
                self.notes.played.append(played)
                self.say(name + (f", for {event.lasts} s" if event.lasts else ""))
                self.stop.wait(event.lasts)
            if event.lasts:
                self.say(f"{name}: over")
        except Busy as busy:
            self.notes.skipped += 1
            self.say(f"{name}: left out, {busy}")
        except Exception as error:  # the run reports it as a failure, after all faults are undone
            self.notes.failures.append(f"{name}: {type(error).__name__}: {error}")
            self.say(self.notes.failures[-1])
        played.end = now()

    def target(self, event: Event) -> Node:
        leader = self.cluster.node(self.clients.last_answered_by())
        if event.target == 0:
            return leader
        others = [node for node in self.cluster.nodes if node is not leader]
        return others[(event.target - 1) % len(others)]

    @contextmanager
    def claim(self, *what: str) -> Iterator[None]:
        """Keeps faults apart that would undo each other."""
        with self.lock:
            taken = self.claims & set(what)
            if taken:
                raise Busy(f'another fault has {", ".join(sorted(taken))}')
            self.claims |= set(what)
        try:
            yield
        finally:
            with self.lock:
                self.claims -= set(what)

    def must_be_awake(self, node: Node) -> None:
        if not node.awake:
            raise Busy("the machine is off")

    def must_answer(self, node: Node, *gone: str) -> None:
        """limits.md: without agent and guard, a server is safe only while the others can ask it.
        Raises Busy if it would be without both, without `gone`, while a machine is cut off."""
        if self.guardless(node, *gone):
            with self.lock:
                if any(claim.endswith(" network") for claim in self.claims):
                    raise Busy("a server without agent and guard must be reachable")

    def guardless(self, node: Node, *gone: str) -> bool:
        alive = {one.program for one in node.processes(AGENT, GUARD) if one.state != "T"}
        return not alive - set(gone) and bool(node.processes(SERVER))

    # ---- processes

    def kill_agent(self, _: Event, node: Node) -> Iterator[None]:
        with self.claim(f"{node.name} agent"):
            self.must_be_awake(node)
            self.must_answer(node, AGENT)
            node.end_agent(signal.SIGKILL)
            yield
            node.wanted = True

    def kill_guard(self, _: Event, node: Node) -> Iterator[None]:
        with self.claim(f"{node.name} guard"):
            self.must_be_awake(node)
            self.must_answer(node, GUARD)
            node.kill(GUARD)
            yield

    def kill_both(self, _: Event, node: Node) -> Iterator[None]:
        with self.claim(f"{node.name} agent", f"{node.name} guard", f"{node.name} server"):
            self.must_be_awake(node)
            self.must_answer(node, AGENT, GUARD)
            node.wanted = False
            node.kill(AGENT, GUARD)
            yield
            node.wanted = True

    def kill_postgres(self, event: Event, node: Node) -> Iterator[None]:
        with self.claim(f"{node.name} server"):
            self.must_be_awake(node)
            if event.how == "all processes":
                node.kill(SERVER)
            else:
                try:
                    postmaster = int((node.data / "postmaster.pid").read_text().split()[0])
                except (OSError, ValueError, IndexError):
                    raise Busy("no server runs") from None
                node.signal(
                    signal.SIGKILL, [one for one in node.processes(SERVER) if one.pid == postmaster]
                )
            yield

    def freeze(self, node: Node, program: str) -> Iterator[None]:
        what = {AGENT: "agent", GUARD: "guard", SERVER: "server"}[program]
        with self.claim(f"{node.name} {what}"):
            self.must_be_awake(node)
            if program != SERVER:
                self.must_answer(node, program)
            elif self.guardless(node):
                raise Busy("a server without agent and guard must answer")
            node.freeze(program)
            yield
            with node.power:
                if node.awake:
                    node.thaw(program)

    def freeze_agent(self, _: Event, node: Node) -> Iterator[None]:
        return self.freeze(node, AGENT)

    def freeze_guard(self, _: Event, node: Node) -> Iterator[None]:
        return self.freeze(node, GUARD)

    def freeze_postgres(self, _: Event, node: Node) -> Iterator[None]:
        return self.freeze(node, SERVER)

    def restart_agent(self, _: Event, node: Node) -> Iterator[None]:
        with self.claim(f"{node.name} agent", f"{node.name} guard", f"{node.name} server"):
            self.must_be_awake(node)
            node.end_agent(signal.SIGTERM)
            yield
            node.wanted = True

    # ---- machines

    def suspend(self, _: Event, node: Node) -> Iterator[None]:
        with self.claim(f"{node.name} machine"):
            self.must_be_awake(node)
            if self.guardless(node):
                raise Busy("a server without agent and guard must be reachable")
            with node.power:
                node.awake = False
                node.plug(False)
                node.freeze()
            yield
            with node.power:
                node.plug(True)
                self.notes.awakenings.append((node.name, now()))
                node.thaw()
                node.awake = True

    def off(self, node: Node, without_unflushed_writes: bool) -> None:
        with node.power:
            node.awake = False
            node.plug(False)  # so that the other hosts get no packet about the end of this one
            node.kill()
            node.forget_connections()
            if without_unflushed_writes and node.disk.on_device:
                node.disk.lose_unflushed_writes()

    def on(self, node: Node) -> None:
        with node.power:
            node.plug(True)
            node.awake = True

    def power_off(self, event: Event, node: Node) -> Iterator[None]:
        with self.claim(f"{node.name} machine", f"{node.name} disk"):
            self.off(node, event.how == "unflushed writes lost")
            yield
            self.on(node)

    def power_off_all(self, event: Event, _: Node) -> Iterator[None]:
        nodes = self.cluster.nodes
        with self.claim(*(f"{node.name} {part}" for node in nodes for part in ("machine", "disk"))):
            for node in nodes:
                node.plug(False)
            for node in nodes:
                self.off(node, event.how == "unflushed writes lost")
            yield
            # The node that is the target of this event starts first.
            for node in nodes[event.target :] + nodes[: event.target]:
                self.on(node)
                self.stop.wait(event.lasts / 4)

    def lose_disk(self, _: Event, node: Node) -> Iterator[None]:
        with self.claim("copies", "knowledge", f"{node.name} machine", f"{node.name} disk"):
            self.off(node, False)
            node.disk.replace()
            yield
            self.on(node)

    def fill_disk(self, _: Event, node: Node) -> Iterator[None]:
        with self.claim(f"{node.name} disk"):
            node.disk.fill()
            yield
            node.disk.empty()

    # ---- the network

    def cut(self, event: Event, node: Node) -> Iterator[None]:
        side, direction = event.how.split(", ")
        peers = [one.address for one in self.cluster.nodes if one is not node]
        addresses = {
            "all": [STORE, CLIENTS, *peers],
            "store": [STORE],
            "peers": peers,
            "one peer": peers[event.target % len(peers) :][:1],
        }[side]
        with self.claim(f"{node.name} network"):
            if side != "store" and any(self.guardless(one) for one in self.cluster.nodes):
                raise Busy("a server without agent and guard must be reachable")
            node.cut(addresses, direction)
            yield
            node.mend()

    # ---- the store

    @contextmanager
    def server_of_store(self) -> Iterator[Store]:
        if not self.cluster.store.command:
            raise Busy("this store has no server")
        with self.claim("store"):
            yield self.cluster.store

    def stop_store(self, _: Event, __: Node) -> Iterator[None]:
        with self.server_of_store() as store:
            store.stop()
            yield
            store.start()

    def lose_store(self, _: Event, __: Node) -> Iterator[None]:
        # limits.md: a node with a new disk can create a new cluster in an emptied store.
        with self.claim("knowledge"), self.server_of_store() as store:
            store.stop()
            yield
            store.start_empty()

    def freeze_store(self, _: Event, __: Node) -> Iterator[None]:
        with self.server_of_store() as store:
            store.freeze()
            yield
            store.thaw()

    def restore_store(self, _: Event, __: Node) -> Iterator[None]:
        with self.claim("store"):
            self.cluster.store.copy()
            yield
            self.cluster.store.restore()

    def edit_store(self, edit: Callable[[], None]) -> Iterator[None]:
        if not self.cluster.store.can_delete_leader:
            raise Busy("nothing but libspilo writes to this store")
        with self.claim("store"):
            edit()
            yield

    def delete_leader_key(self, _: Event, __: Node) -> Iterator[None]:
        return self.edit_store(self.cluster.store.delete_leader)

    def end_session(self, _: Event, __: Node) -> Iterator[None]:
        return self.edit_store(self.cluster.store.end_leaders_session)

    # ---- data directories

    @contextmanager
    def data_away(self, event: Event, node: Node) -> Iterator[Path]:
        """The agent ends, and its data directory is at another path when it could start again."""
        away = node.disk.top / "moved-away"
        with self.claim(
            "copies", *(f"{node.name} {part}" for part in ("agent", "guard", "server", "disk"))
        ):
            self.must_be_awake(node)
            if not node.data.exists():
                raise Busy("there is no data directory")
            node.end_agent(signal.SIGKILL if "killed" in event.how else signal.SIGTERM)
            # After an earlier fault, `away` can still exist: a server was running in it while the
            # last line of this function removed it.
            shutil.rmtree(away, ignore_errors=True)
            node.data.rename(away)
            yield away
            shutil.rmtree(away, ignore_errors=True)  # a server may still run in it

    def move_data(self, event: Event, node: Node) -> Iterator[None]:
        with self.data_away(event, node) as away:
            early = "before" in event.how
            node.wanted = not early
            yield
            if early:
                away.rename(node.data)
            elif self.cluster.leader() is not node:
                node.end_agent(signal.SIGKILL)
                node.kill(SERVER, GUARD)
                shutil.rmtree(node.data, ignore_errors=True)  # the agent may have made a new copy
                away.rename(node.data)
            node.wanted = True

    def lose_data(self, event: Event, node: Node) -> Iterator[None]:
        with self.data_away(event, node):
            node.wanted = True
            yield

    # ---- operators

    def ctl(self, *arguments: str) -> tuple[int, str]:
        status, text = self.cluster.ctl(*arguments)
        told = " / ".join(text.splitlines() if status else text.splitlines()[-1:])
        self.say(f'spiloctl {" ".join(arguments)}: {status}; {told}')
        if status < -1 or status > 5:
            self.notes.failures.append(f"spiloctl {arguments[0]} ended with {status}: {text}")
        return status, text

    def switchover(self, _: Event, __: Node) -> Iterator[None]:
        with self.claim("operator"):
            self.ctl("switchover", "--force")
            yield

    def switchover_to(self, event: Event, node: Node) -> Iterator[None]:
        with self.claim("operator"):
            self.ctl("switchover", "--candidate", node.name, "--force")
            yield

    def failover(self, event: Event, node: Node) -> Iterator[None]:
        with self.claim("operator"):
            if self.ctl("failover", "--candidate", node.name, "--force")[0] == 0:
                self.notes.promoted.append(event)
            yield

    def restart(self, _: Event, node: Node) -> Iterator[None]:
        with self.claim("operator"):
            self.ctl("restart", "faults", node.name, "--force")
            yield

    def reinit(self, _: Event, node: Node) -> Iterator[None]:
        with self.claim("operator", "copies"):
            self.ctl("reinit", "faults", node.name, "--force", "--timeout", "90")
            yield

    def pause(self, _: Event, __: Node) -> Iterator[None]:
        with self.claim("pause"):
            self.ctl("pause")
            yield
            self.until_accepted("resume")

    def configure(self, changed: str, usual: str) -> Iterator[None]:
        with self.claim("configuration"):
            self.ctl("edit-config", "--force", "--quiet", "-s", changed)
            yield
            self.until_accepted("edit-config", "--force", "--quiet", "-s", usual)

    def change_ttl(self, event: Event, _: Node) -> Iterator[None]:
        ttl = self.cluster.settings.ttl
        return self.configure(f"ttl={ttl + 5 + 5 * event.target}", f"ttl={ttl}")

    def change_mode(self, event: Event, _: Node) -> Iterator[None]:
        usual = self.cluster.settings.synchronous_mode()
        return self.configure(f"synchronous_mode={event.how}", f"synchronous_mode={usual}")

    def until_accepted(self, *arguments: str) -> None:
        """What undoes a fault must succeed, however long the store is away."""

        def accepted() -> bool:
            status, text = self.ctl(*arguments)
            # If the store was restored from a backup, it might not know of the pause. Then there is
            # nothing to undo.
            return status == 0 or "Cluster is not paused" in text

        wait_until(accepted, 180, f"spiloctl {arguments[0]} succeeds")
