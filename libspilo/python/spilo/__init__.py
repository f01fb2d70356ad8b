"""High availability for PostgreSQL: the Python interface of libspilo.

Client shows and operates a cluster, Agent runs a node, and Election elects a leader:

    with spilo.Client.from_file("/etc/spilo/n1.yml") as client:
        print(client.switchover(), "leads")
"""

from ._agent import Agent
from ._c import ANY_CLUSTER
from ._client import Client
from ._election import Election, Hold
from ._errors import (
    AmbiguousError,
    CancelledError,
    CommandFailedError,
    ConflictError,
    DeniedError,
    Error,
    InvalidArgumentError,
    MissingFileError,
    NotFoundError,
    ProtocolError,
    SessionLostError,
    TimedOutError,
    UnavailableError,
    UnsupportedError,
    may_have_changed,
)
from ._library import LIBRARY_VERSION
from ._values import (
    Access,
    Decision,
    Event,
    ClusterEvent,
    Explanation,
    Finding,
    FindingLevel,
    Member,
    MemberRole,
    MemberVersion,
    Phase,
    Plan,
    PlanRisk,
    PlanStep,
    Risks,
    Role,
    ScheduledSwitchover,
    ServerState,
    Session,
    Sessions,
    State,
    Status,
    TimelineSwitch,
)
from ._version import VERSION
from ._watch import Change, Watch

__version__ = VERSION
__all__ = [
    "ANY_CLUSTER",
    "Access",
    "Agent",
    "AmbiguousError",
    "CancelledError",
    "Change",
    "Client",
    "ClusterEvent",
    "CommandFailedError",
    "ConflictError",
    "Decision",
    "DeniedError",
    "Election",
    "Error",
    "Event",
    "Explanation",
    "Finding",
    "FindingLevel",
    "Hold",
    "InvalidArgumentError",
    "LIBRARY_VERSION",
    "Member",
    "MemberRole",
    "MemberVersion",
    "MissingFileError",
    "NotFoundError",
    "Phase",
    "Plan",
    "PlanRisk",
    "PlanStep",
    "ProtocolError",
    "Risks",
    "Role",
    "ScheduledSwitchover",
    "ServerState",
    "SessionLostError",
    "Session",
    "Sessions",
    "State",
    "Status",
    "TimedOutError",
    "TimelineSwitch",
    "UnavailableError",
    "UnsupportedError",
    "Watch",
    "may_have_changed",
]

# Tracebacks and pickles then name `spilo.ConflictError`, and not the private module.
for _error in (Error, MissingFileError, *Error.__subclasses__()):
    _error.__module__ = __name__
