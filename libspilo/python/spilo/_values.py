"""The values that calls take and return. None stands for an unknown or absent value."""

from __future__ import annotations

import dataclasses
import enum
import logging
import os
from collections.abc import Mapping
from dataclasses import field
from datetime import datetime
from typing import Any, Union

from ._compat import dataclass

Path = Union[str, os.PathLike[str]]


@dataclasses.dataclass(init=False, repr=False, eq=False)
class Date(datetime):
    """A datetime for which asdict() gives a value that the module json can write."""

    iso: str = field(init=False)

    def __getattr__(self, name: str) -> str:
        if name != "iso":
            raise AttributeError(name)
        return self.isoformat()


class _Growing(str, enum.Enum):
    """A later library can have further values. These appear as UNKNOWN.

    A member has the value of the C interface. It is also a text, which the module json writes.
    """

    def __new__(cls, value: object, text: str = "") -> "_Growing":
        member = str.__new__(cls, text or value or "unknown")
        member._value_ = value  # type: ignore[assignment]
        return member

    def __repr__(self) -> str:
        # Python 3.11 to 3.13 would apply str.__repr__ to the value, which can be a number.
        return f"<{self}: {self._value_!r}>"

    def __format__(self, format_spec: str) -> str:
        return format(str(self), format_spec)  # before Python 3.12 it would give the value

    @classmethod
    def _missing_(cls, value: object) -> "_Growing":
        return cls["UNKNOWN"]


class MemberRole(_Growing):
    """The part that a member has in the cluster."""

    UNKNOWN = None
    REPLICA = 0, "replica"  # Commits do not wait for this member.
    LEADER = 1, "leader"  # It holds the lock.
    STANDBY_LEADER = 2, "standby_leader"  # It holds the lock of a standby cluster.
    SYNC_STANDBY = 3, "sync_standby"  # Commits wait for this member.
    QUORUM_STANDBY = 4, "quorum_standby"  # Commits wait for some of the members with this role.


class Role(_Growing):
    """The place of an agent's node in its cluster."""

    UNKNOWN = None
    NONE = 0, "none"  # The server has not run yet, or the agent is ending.
    REPLICA = 1, "replica"  # The node does not lead.
    STANDBY_LEADER = 2, "standby_leader"  # The node leads a standby cluster, which takes no writes.
    PRIMARY = 3, "primary"  # The node leads, and its server was promoted.


class ServerState(_Growing):
    """What the PostgreSQL server of an agent does."""

    UNKNOWN = 0, "unknown"  # The agent has not observed the server yet, has ended, or hangs.
    STOPPED = 1, "stopped"  # The server was shut down, or has never run.
    CRASHED = 2, "crashed"  # The server has ended without a shutdown.
    STARTING = 3, "starting"  # The server does not accept connections yet.
    RUNNING = 4, "running"  # The server accepts connections.
    STOPPING = 5, "stopping"  # The server shuts down.
    HUNG = 6, "hung"  # The server does not answer, or can serve no new session.


class Event(_Growing):
    """What happens to one grant of an election's lock."""

    UNKNOWN = None
    ACQUIRED = 0, "acquired"  # This participant has got the lock.
    AT_RISK = 1, "at_risk"  # The lease was not renewed in time; a third of it is left.
    LOST = 2, "lost"  # The lease has expired, or this participant has given the lock up.


class FindingLevel(_Growing):
    """How much a finding of Client.doctor() weighs."""

    UNKNOWN = None
    PROBLEM = "problem"  # A guarantee, the data or the cluster's security is at risk.
    ADVICE = "advice"  # The risk depends on your network or on your priorities.
    NOT_CHECKED = "not_checked"  # The check could not be made.


# The levels of the module `logging`, by the numbers of the C interface.
LOG_LEVELS = {
    0: logging.DEBUG,
    1: logging.INFO,
    2: logging.WARNING,
    3: logging.ERROR,
    4: logging.CRITICAL,
}


@dataclass(frozen=True, kw_only=True)
class Access:
    """How a client proves its identity to one kind of server, and which servers it trusts."""

    user: str | None = None
    password: str | None = field(default=None, repr=False)  # For Consul: the ACL token.
    ca_file: Path | None = None  # None: the CA certificates of the system.
    cert_file: Path | None = None
    key_file: Path | None = None
    key_password: str | None = field(default=None, repr=False)


@dataclass(frozen=True, kw_only=True)
class Member:
    """A member, as it has last described itself in the store."""

    name: str
    role: MemberRole
    state: str  # Of PostgreSQL: "running", "streaming", "stopped", …
    host: str | None
    port: int | None
    api_url: str
    timeline: int | None
    lag: int | None  # The bytes of WAL that it lacks. None for the primary, too.
    pending_restart: bool  # A changed parameter takes effect only after a restart.
    tags: Mapping[str, str] = field(hash=False)  # A value that is no string is written as JSON.
    scheduled_restart: datetime | None
    site: str | None = None  # Its zone.
    unfit: tuple[str, ...] = ()  # What it lacks: a logical slot, a library or a locale.


@dataclass(frozen=True, kw_only=True)
class Status:
    """What an agent's node has last observed and decided."""

    role: Role
    server: ServerState
    streaming: bool  # The server is a replica, and receives WAL.
    lag: int | None  # The bytes of WAL that it has not replayed. None for the primary, too.
    store_answers: bool  # The store has answered the last request.
    store_problem: str | None
    leader: str | None
    rule: str | None  # The rule of the current decision.
    sentence: str  # What the node does, and why.
    needs_operator: bool  # Only an operator can solve the problem in `sentence`.


@dataclass(frozen=True, kw_only=True)
class ScheduledSwitchover:
    """The order of Client.schedule_switchover()."""

    at: datetime
    candidate: str | None  # None: the best member.


@dataclass(frozen=True, kw_only=True)
class State:
    """The cluster at one moment."""

    leader: Member | None
    members: tuple[Member, ...]  # In the order of their names.
    paused: bool  # Automatic failover is off.
    scheduled_switchover: ScheduledSwitchover | None


@dataclass(frozen=True, kw_only=True)
class Phase:
    """A step of a long operation, as a member has recorded it."""

    member: str
    name: str  # Such as "handing over". A later release can have other phases.
    sentence: str  # What the member does, and why.
    after: float  # The seconds since the first phase.


@dataclass(frozen=True, kw_only=True)
class TimelineSwitch:
    """The end of a timeline. Each promotion ends one."""

    timeline: int
    lsn: int  # Its last WAL position, in bytes.
    reason: str  # From PostgreSQL's history file.
    at: datetime | None
    new_leader: str | None


@dataclass(frozen=True, kw_only=True)
class Decision:
    """A decision of a member's agent."""

    at: datetime | None  # By the member's clock.
    member: str
    rule: str  # One of the names that `spiloctl rules` lists.
    sentence: str  # What the member does, and why.
    event: str  # The event that has caused the decision.
    inputs: Any = field(hash=False)  # The facts that the rule has seen, as parsed JSON.


@dataclass(frozen=True, kw_only=True)
class Explanation:
    """The answer of Client.why()."""

    decisions: tuple[Decision, ...]  # Of all members, the oldest first.
    current: tuple[Decision, ...]  # In force on each member that has answered.
    notes: tuple[str, ...]  # For example, that a member does not answer.


@dataclass(frozen=True, kw_only=True)
class MemberVersion:
    """The software that a member runs."""

    member: str
    libspilo: str | None  # None also if the member runs Patroni.
    patroni: str | None  # The version that the member runs, or is compatible with.
    postgres: int | None  # As `server_version_num`, such as 170004.
    problem: str | None  # Why the versions are unknown.


@dataclass(frozen=True, kw_only=True)
class Risks:
    """What the cluster is known to lose if a candidate becomes the leader."""

    commits: str | None  # A sentence. Without a synchronous mode, None is no promise.
    slots: tuple[str, ...]  # A sentence for each logical slot that the candidate lacks.


@dataclass(frozen=True, kw_only=True)
class PlanStep:
    """One step of an operation."""

    action: str  # "wait", "restart", "skip", "switchover" or "failover".
    member: str | None  # Of a switchover, the candidate. None: the members choose it.
    sentence: str


@dataclass(frozen=True, kw_only=True)
class PlanRisk:
    """Something that an operation may cost."""

    kind: str  # Such as "commits", "slot" or "outage".
    sentence: str


@dataclass(frozen=True, kw_only=True)
class Plan:
    """What an operation would do now. A later library can add actions and kinds."""

    steps: tuple[PlanStep, ...]
    risks: tuple[PlanRisk, ...]


@dataclass(frozen=True, kw_only=True)
class Finding:
    """A result of Client.doctor()."""

    code: str  # Such as "store-open". A code never changes.
    level: FindingLevel
    member: str | None  # None: the cluster as a whole.
    problem: str  # What is wrong, or why it was not checked.
    fix: str


@dataclass(frozen=True, kw_only=True)
class ClusterEvent:
    """A command, or a change of the leader or of a setting."""

    time: datetime
    kind: str  # "command", "setting" or "leader".
    what: str | None  # The command, or the name of the setting.
    old_value: str | None  # Of the setting, or the old leader. A secret is "<hidden>".
    new_value: str | None
    outcome: str | None  # "done", "refused", "failed" or "unknown".
    user: str | None  # As the client has named it.
    login: str | None  # The user of the REST interface, which a member has verified.
    address: str | None
    node: str | None  # The member that has taken the request.
    reason: str | None


@dataclass(frozen=True, kw_only=True)
class Session:
    """A session of PostgreSQL."""

    member: str
    pid: int
    user: str | None
    database: str | None
    application: str | None
    client: str | None  # The real client's address, or "local" for a Unix socket.
    port: int | None
    router: str | None  # The address of the router in between.
    state: str | None
    statement: str | None  # The first word of its last statement.
    transaction_seconds: int | None
    waits_for: str | None  # Such as "Lock:relation".
    blocked_by: tuple[int, ...]  # Processes on the same server. 0: a prepared transaction.


@dataclass(frozen=True, kw_only=True)
class Sessions:
    """The answer of Client.sessions()."""

    sessions: tuple[Session, ...]
    notes: tuple[str, ...]  # Why the list is incomplete.
