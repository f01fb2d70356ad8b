"""A round plays faults, waits until the cluster is healthy again, and checks what clients saw."""
import shutil
import time
from collections.abc import Sequence

import advice
import checks
import copies
import schedule
from checks import Consent, Loss
from clients import TABLE, Clients, DatabaseError, query
from cluster import Cluster, Node
from faults import Notes, Player
from hosts import wait_until
from journal import now
from report import Figures
from schedule import Event


class Rounds:
    SLACK = 5.0  # seconds that replication may be behind on a busy machine
    ASKED_AFTER = 20.0  # seconds without a leader after which an operator reads what the nodes say

    def __init__(
        self,
        cluster: Cluster,
        clients: Clients,
        kinds: Sequence[str],
        seed: int,
        heal_within: float,
    ) -> None:
        self.cluster, self.clients, self.kinds = cluster, clients, kinds
        self.seed, self.heal_within = seed, heal_within
        self.player = Player(cluster, clients)
        self.figures = Figures()
        self.say = cluster.journal.say
        self.known_lost: set[int] = set()
        self.awakenings: list[tuple[str, float]] = []
        self.consents: list[Consent] = []

    def draw(self, number: int) -> list[Event]:
        return schedule.draw(
            self.seed, number, self.kinds, self.cluster.settings.ttl, len(self.cluster.nodes)
        )

    def play(self, number: int, events: list[Event]) -> bool:
        """One round; false when a promise was broken."""
        self.figures.last = "; ".join(map(str, events))
        self.say(f"== round {number}: {self.figures.last}")
        for node in self.cluster.nodes:
            remove_diverged_wal(node)
        began = now()
        notes = self.player.play(events)
        failures = list(notes.failures)
        failures += self.heal() or copies.differences(self.cluster, self.clients, self.heal_within)
        self.figures.rounds += 1
        self.figures.left_out += notes.skipped
        self.figures.faults.update(one.event.kind for one in notes.played)
        failures += self.judge(notes, began)
        for failure in failures:
            self.say(f"FAILURE in round {number}: {failure}")
        self.figures.failures += [f"round {number}: {failure}" for failure in failures]
        return not failures

    def heal(self) -> list[str]:
        """All faults are undone; the cluster must become healthy without help."""
        began = time.monotonic()
        trouble = "not asked yet"

        def healthy() -> bool:
            nonlocal trouble
            trouble = self.cluster.trouble()
            if trouble and time.monotonic() > began + self.ASKED_AFTER:
                self.figures.operator += advice.follow(self.cluster)
            return not trouble

        try:
            wait_until(healthy, self.heal_within, "the cluster is healthy")
            before = self.clients.count()
            wait_until(
                lambda: self.clients.count() > before + 10, self.heal_within, "clients can write"
            )
            # A replica can seem to stream for some seconds after its network was cut.
            row = self.clients.latest().row
            wait_until(lambda: self.all_have(row), self.heal_within, "all nodes have the last row")
            took = time.monotonic() - began
            wait_until(self.cluster.is_recorded, self.heal_within, "the store knows the cluster")
        except TimeoutError as error:
            self.say(f"not healthy: {trouble or error}")  # the checks can wait for as long again
            why = self.cluster.ctl("why", "--since", "10min")[1]
            self.cluster.store.log.with_name("why.log").write_text(why)
            return [f"{error}; {trouble}" if trouble else str(error)]
        self.figures.healing.append(took)
        leader = self.cluster.last_leader.name
        self.say(f"healthy {took:.1f} s after the last fault, led by {leader}")
        return []

    def all_have(self, row: int) -> bool:
        question = f"select 1 from {TABLE} where id = {row}"
        try:
            return all(query(node.address, question) for node in self.cluster.nodes)
        except DatabaseError:
            return False

    def read_rows(self) -> tuple[str, set[int]]:
        """The leader and its rows. A leader that looked healthy may still step down, for example
        because the store has just come back."""
        found: list[tuple[str, set[int]]] = []

        def read() -> bool:
            leader = self.cluster.leader()
            if leader is None:
                return False
            try:
                rows = query(leader.address, f"select id from {TABLE}")
            except DatabaseError:
                return False
            found.append((leader.name, {int(str(row[0])) for row in rows}))
            return True

        wait_until(read, self.heal_within, "a leader answers")
        return found[0]

    def judge(self, notes: Notes, began: float) -> list[str]:
        acks = self.clients.acks()  # before the rows are read, because the clients go on writing
        try:
            leader, present = self.read_rows()
        except TimeoutError as error:
            return [str(error)]
        self.awakenings += notes.awakenings
        self.consents += consents(notes)
        awake = checks.without_awakening(acks, self.awakenings)
        recent = [ack for ack in awake if ack.end >= began - self.SLACK]
        overlaps = checks.overlaps(recent)
        failures = [
            f"{one.first} and {one.second} acknowledged rows side by side for "
            f"{one.end - one.begin:.2f} s, from {one.begin:.2f} to {one.end:.2f}; "
            f"{one.rows} rows"
            for one in overlaps
        ]
        losses = checks.losses([ack for ack in awake if ack.row not in self.known_lost], present)
        self.known_lost |= {ack.row for ack in acks if ack.row not in present}
        for loss in losses:
            why = self.unexplained(loss, notes)
            text = (
                f"{loss.rows} rows that {loss.node} acknowledged on timeline {loss.timeline} "
                f"from {loss.first:.2f} to {loss.last:.2f} are missing on {leader}"
            )
            if why:
                failures.append(f"{text}: {why}")
            else:
                self.say(f"{text}, as guarantees.md allows for these faults")
                self.figures.given_up += loss.rows if self.is_synchronous() else 0
        self.figures.acknowledged = len(acks)
        self.figures.lost = len(self.known_lost)
        self.figures.overlaps += len(overlaps)
        outages = checks.outages([ack for ack in acks if ack.end >= began], 1.0)
        if outages:
            self.say("no write for " + ", ".join(f"{outage:.1f} s" for outage in outages))
        self.figures.outages += outages
        return failures

    def is_synchronous(self) -> bool:
        return self.cluster.settings.mode != "async"

    def unexplained(self, loss: Loss, notes: Notes) -> str:
        """Why these rows must not be missing; empty when they may."""
        if loss.survivor is not None:
            return f"a younger row, sent at {loss.survivor:.2f}, is there"
        if self.is_synchronous() and not any(one.covers(loss) for one in self.consents):
            return "commits waited for a standby"
        hard = [one.begin for one in notes.played if not schedule.KINDS[one.event.kind].orderly]
        if not hard:
            return "no fault of this round ends a primary without order"
        if loss.first < min(hard) - self.SLACK:
            return f"they are older than the first fault, which began at {min(hard):.2f}"
        return ""

    def finish(self) -> None:
        """The end of a run whose rounds all passed: same rows everywhere, and nothing is left."""
        self.say("== the end")
        self.clients.stop()
        failures = []
        try:
            query(self.cluster.last_leader.address, "create extension amcheck")
            copies.common_answer(
                self.cluster,
                f"""select count(*), sum(id), max(id),
              (select count(*) from pg_extension) from {TABLE}""",
                60,
            )
            for node in self.cluster.nodes:
                query(node.address, f"select bt_index_check('{TABLE}_pkey', true)")
                remove_diverged_wal(node)
                wait_for_removal_of_old_data(node)
        except (TimeoutError, DatabaseError) as error:
            failures.append(str(error))
        self.cluster.stop_all()
        failures += [one for node in self.cluster.nodes for one in left_behind(node)]
        for failure in failures:
            self.say(f"FAILURE: {failure}")
        self.figures.failures += failures


def remove_diverged_wal(node: Node) -> None:
    """In an asynchronous cluster the agent keeps this WAL until an operator deletes it."""
    for path in node.disk.top.glob("data.diverged-*"):
        shutil.rmtree(path)


def wait_for_removal_of_old_data(node: Node) -> None:
    """The agent keeps replaced data and interrupted copies until its server streams steadily."""
    wait_until(
        lambda: not any(path.is_dir() for path in node.disk.top.glob("data.*")),
        60,
        f"{node.name} has removed the directories beside its data directory",
    )


def left_behind(node: Node) -> list[str]:
    """What is there of a node whose agent has ended in order, and should not be."""
    out = []
    try:
        wait_until(lambda: not node.processes(), 30, f"no process of {node.name} is left")
    except TimeoutError as error:
        out.append(f'{error}; {", ".join(map(str, node.processes()))}')
    # A fault can't remove its own directory moved-away while a server still writes there.
    expected = {
        "lost+found",
        "moved-away",
        *(f"data{end}" for end in ("", ".log", ".guard.log", ".lock", ".pgpass", ".module.so")),
    }
    files = [path for path in node.disk.top.iterdir() if path.name not in expected]
    files += node.temporary.iterdir()
    return out + [f"{path} is left behind" for path in files]


def consents(notes: Notes) -> list[Consent]:
    """The orders after which a synchronous mode may lose acknowledged rows."""
    out = []
    for one in notes.played:
        if one.event.kind == "failover":  # the operator may name a candidate that lacks rows
            # A promoted candidate can be lost before it has acknowledged a row.
            successor = "" if one.event in notes.promoted else one.node
            out.append(Consent(0.0, one.end + Rounds.SLACK, successor))
        elif one.event.kind == "change-mode" and one.event.how == "off":
            # The mode applies again only once the leader has read it. A fault can delay that.
            end = max(other.end for other in notes.played if other.begin <= one.end)
            out.append(Consent(one.begin, end + Rounds.SLACK))
    return out
