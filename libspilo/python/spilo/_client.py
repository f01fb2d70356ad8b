"""Shows and operates a cluster, as `spiloctl` does."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from ctypes import Array, byref, c_char_p
from datetime import datetime
from typing import Any

from . import _c as c
from ._caller import Caller, OnPhase, Post
from ._convert import Option, as_json, date_at, date_in_ms, milliseconds, options
from ._errors import InvalidArgumentError, opening_file
from ._library import Handle, take_text
from ._values import (
    Access,
    ClusterEvent,
    Explanation,
    Finding,
    FindingLevel,
    MemberVersion,
    Path,
    Plan,
    PlanRisk,
    PlanStep,
    Risks,
    Session,
    Sessions,
    State,
    TimelineSwitch,
)
from ._watch import Watch


class Client(Caller):
    """A client of one cluster, or of all clusters in a store. Make one with from_file() or from_url().

    Any number of threads can use a client. Each call opens its own connections, so follow a cluster
    with watch() rather than with frequent calls. `timeout` is in seconds, and None waits without
    end. `on_phase` gets each step of a long operation, on the calling thread.
    """

    def __init__(self, handle: Handle) -> None:
        if not isinstance(handle, Handle):
            raise TypeError("make a Client with Client.from_file(path) or Client.from_url(url)")
        super().__init__(handle, c.client_clone, c.client_cancel)
        self._cluster = c.client_cluster(handle)

    def __repr__(self) -> str:
        return f"<spilo.Client of {self._cluster!r}>"

    @classmethod
    def from_file(cls, path: Path, cluster: str | None = None) -> "Client":
        """Reads the file of a node or of `spiloctl`, and the variables SPILO_* and PATRONI_*.

        Without `cluster`, the file names the cluster. The client does not connect yet.
        """
        with opening_file():
            return cls(c.client_from_file(path, cluster))

    @classmethod
    def from_url(
        cls,
        url: str,
        cluster: str = c.ANY_CLUSTER,
        *,
        members: Access = Access(),
        store: Access = Access(),
        store_tls: bool = False,
    ) -> "Client":
        """Makes a client for a URL such as etcd3://10.0.0.1:2379/namespace. It does not connect yet.

        Without `cluster`, the client serves only for clusters() and for_cluster(). `members` is for
        the REST interfaces. Each file in `store` implies `store_tls`.
        """
        pairs = [
            (f"{server}.{name}", value)
            for server, access in (("members", members), ("store", store))
            for name, value in vars(access).items()
        ]
        return cls(c.client_from_url(url, cluster, options([*pairs, ("store_tls", store_tls)])))

    @property
    def cluster(self) -> str:
        """The name of the cluster, or ANY_CLUSTER."""
        return self._cluster

    def clusters(self, *, timeout: float | None = 10) -> tuple[str, ...]:
        """The names of the clusters in this client's store and namespace, in alphabetical order."""
        return self._read(c.client_clusters, timeout=timeout)

    def for_cluster(self, cluster: str) -> "Client":
        """A client of another cluster in the same store. Cancelling one of the two cancels both."""
        other = Client(c.client_for_cluster(self._use(), cluster))
        other._at_cancel = self._at_cancel
        return other

    def with_reason(self, reason: str) -> "Client":
        """A client whose changes have this reason in events(). Cancelling one cancels both."""
        other = Client(c.client_with_reason(self._use(), reason))
        other._at_cancel = self._at_cancel
        return other

    def state(self, *, timeout: float | None = 10) -> State:
        """Reads the leader, the members and the scheduled operations from the store."""
        return self._read(c.client_state, timeout=timeout)

    def wait(
        self,
        *,
        leader: bool = False,
        member: str | None = None,
        state: str | None = None,
        members: int | None = None,
        timeout: float | None = 300,
    ) -> State:
        """Waits until the cluster is healthy and has at least `members` members. Returns its state.

        With `leader`, the call waits only for a running leader. With `member`, it waits until that
        member leads or has caught up, or has the `state`, such as "stopped". The reason of a
        TimedOutError tells what is missing.
        """
        if member == "":
            raise InvalidArgumentError("the name of the member is empty")
        wishes = [("leader", leader), ("member", member), ("state", state), ("members", members)]
        return self._read(c.client_wait, options(wishes), timeout=timeout)

    def watch(self) -> Watch:
        """Yields the present state, and then each change. A change of only `lag` does not count."""
        return Watch([self])

    def events(self, *, timeout: float | None = 10) -> tuple[ClusterEvent, ...]:
        """The latest commands and changes, the oldest first."""
        return tuple(
            ClusterEvent(
                time=date_at(row.pop("time_ms")),
                **_known_fields(ClusterEvent, row),
            )
            for row in json.loads(self._read(c.client_events, timeout=timeout))
        )

    def sessions(self, *, timeout: float | None = 30) -> Sessions:
        """Asks the members for their sessions."""
        found = json.loads(self._read(c.client_sessions, timeout=timeout))
        for row in found["sessions"]:
            age = row["transaction_seconds"]
            row["transaction_seconds"] = None if age < 0 else age
            row["port"] = row["port"] or None
            row["blocked_by"] = tuple(row["blocked_by"])
        return Sessions(
            sessions=tuple(Session(**_known_fields(Session, row)) for row in found["sessions"]),
            notes=tuple(found["notes"]),
        )

    def history(self, *, timeout: float | None = 10) -> tuple[TimelineSwitch, ...]:
        """The promotions of the past, the oldest first."""
        return self._read(c.client_history, timeout=timeout)

    def why(self, *, timeout: float | None = 10) -> Explanation:
        """Asks the members what they have decided, and why."""
        return self._read(c.client_why, timeout=timeout)

    def versions(self, *, timeout: float | None = 10) -> tuple[MemberVersion, ...]:
        """Asks the members for their versions."""
        return self._read(c.client_versions, timeout=timeout)

    def doctor(self, *, timeout: float | None = 30) -> tuple[Finding, ...]:
        """Checks whether the cluster is fit for production, and changes nothing."""
        return tuple(
            Finding(
                code=row["code"],
                level=FindingLevel(row["level"]),
                member=row["member"] or None,
                problem=row["problem"],
                fix=row["fix"],
            )
            for row in json.loads(self._read(c.client_doctor, timeout=timeout))
        )

    def risks(self, candidate: str, *, timeout: float | None = 10) -> Risks:
        """Asks the members what would be lost if `candidate` became the leader now."""

        def ask(handle: Handle, _: Post) -> Risks:
            commits = c_char_p()
            slots = c.client_risks(handle, candidate, milliseconds(timeout), byref(commits))
            return Risks(commits=take_text(commits) or None, slots=slots)

        return self._call(ask, changes=False)

    def plan_switchover(
        self,
        candidate: str | None = None,
        *,
        leader: str | None = None,
        no_terminate: bool = False,
        site: str | None = None,
        timeout: float | None = 30,
    ) -> Plan:
        """The dry run of switchover(). Each dry run fails if it knows of a refusal."""
        names = [("candidate", candidate), ("leader", leader), ("site", site)]
        return self._plan("switchover", options([*names, ("no_terminate", no_terminate)]), timeout)

    def plan_failover(
        self, candidate: str, *, leader: str | None = None, timeout: float | None = 30
    ) -> Plan:
        """The dry run of failover(). A loss of commits is one of its risks."""
        wishes = options([("candidate", candidate), ("leader", leader)])
        return self._plan("failover", wishes, timeout)

    def plan_restart(
        self,
        member: str,
        *,
        if_pending: bool = False,
        if_older_than: str | None = None,
        no_terminate: bool = False,
        terminate: bool = False,
        timeout: float | None = 30,
    ) -> Plan:
        """The dry run of restart()."""
        more = [("member", member), *_work(no_terminate, terminate, None)]
        wishes = _restart_options(if_pending, if_older_than, None, more)
        return self._plan("restart", wishes, timeout)

    def plan_rolling_restart(
        self,
        members: Iterable[str] | None = None,
        *,
        if_pending: bool = False,
        if_older_than: str | None = None,
        no_terminate: bool = False,
        terminate: bool = False,
        timeout: float | None = 30,
    ) -> Plan:
        """The dry run of rolling_restart()."""
        chosen = _chosen(members)
        if members is not None and not chosen:
            return Plan(steps=(), risks=())
        more = [*chosen, *_work(no_terminate, terminate, None)]
        wishes = _restart_options(if_pending, if_older_than, None, more)
        return self._plan("rolling_restart", wishes, timeout)

    def _plan(self, operation: str, wishes: "Array[c_char_p]", timeout: float | None) -> Plan:
        plan = json.loads(self._read(c.client_plan, operation, wishes, timeout=timeout))
        return Plan(
            steps=tuple(PlanStep(**_known_fields(PlanStep, row)) for row in plan["steps"]),
            risks=tuple(PlanRisk(**_known_fields(PlanRisk, row)) for row in plan["risks"]),
        )

    def switchover(
        self,
        candidate: str | None = None,
        *,
        leader: str | None = None,
        no_terminate: bool = False,
        terminate: bool = False,
        site: str | None = None,
        on_phase: OnPhase | None = None,
        timeout: float | None = 30,
    ) -> str:
        """Moves the lock to `candidate` or the best member. Returns its name when it accepts writes.

        With `leader`, the call does nothing if another member leads: set it if you repeat a call.
        With `no_terminate`, the call fails instead of terminating a long transaction.
        With `terminate`, the routers do not run the terminated work again.
        With `site` instead of `candidate`, the best member of that zone becomes the leader.
        """
        wishes = options([*_work(no_terminate, terminate, None), ("site", site)])
        return self._change(
            c.client_switchover_with, leader, candidate, wishes, on_phase=on_phase, timeout=timeout
        )

    def failover(
        self,
        candidate: str,
        *,
        leader: str | None = None,
        accept_loss: bool = False,
        on_phase: OnPhase | None = None,
        timeout: float | None = 30,
    ) -> None:
        """Makes `candidate` the leader, even if the cluster has none, and waits for its promotion.

        If commits are at risk, the call raises ConflictError unless `accept_loss` is set.
        """
        flags = _flag(c.ACCEPT_LOSS, accept_loss)
        self._change(
            c.client_failover, leader, candidate, flags, on_phase=on_phase, timeout=timeout
        )

    def schedule_switchover(
        self,
        at: datetime,
        candidate: str | None = None,
        *,
        leader: str | None = None,
        timeout: float | None = 30,
    ) -> None:
        """Orders a switchover for a date, which needs a time zone."""
        self._change(
            c.client_schedule_switchover, date_in_ms(at), leader, candidate, timeout=timeout
        )

    def flush_switchover(self, *, timeout: float | None = 30) -> None:
        """Withdraws the scheduled or pending change of the leader, if there is one."""
        self._change(c.client_flush_switchover, timeout=timeout)

    def restart(
        self,
        member: str,
        *,
        if_pending: bool = False,
        if_older_than: str | None = None,
        start_timeout: int | None = None,
        no_terminate: bool = False,
        terminate: bool = False,
        wait: int | None = None,
        on_phase: OnPhase | None = None,
        timeout: float | None = 300,
    ) -> None:
        """Restarts the PostgreSQL server of a member, and waits until it runs again.

        The call raises ConflictError if `if_pending` is set and no changed parameter needs a
        restart, or if the server is not older than the version `if_older_than`, such as "17.4".
        A primary that needs more than `start_timeout` seconds to start is failed over.

        The call first waits for DDL, dumps and long writers; with `no_terminate` also for long
        transactions, and with `terminate` for nothing. After `wait` seconds (default: 600), or half
        of `timeout`, it fails and names the work.
        """
        work = _work(no_terminate, terminate, wait)
        wishes = _restart_options(if_pending, if_older_than, start_timeout, work)
        self._change(c.client_restart_with, member, wishes, on_phase=on_phase, timeout=timeout)

    def schedule_restart(
        self,
        at: datetime,
        member: str,
        *,
        if_pending: bool = False,
        if_older_than: str | None = None,
        start_timeout: int | None = None,
        no_terminate: bool = False,
        terminate: bool = False,
        timeout: float | None = 30,
    ) -> None:
        """Orders a restart for a date, which needs a time zone. The conditions are tested then."""
        work = _work(no_terminate, terminate, None)
        wishes = _restart_options(if_pending, if_older_than, start_timeout, work)
        self._change(c.client_schedule_restart, date_in_ms(at), member, wishes, timeout=timeout)

    def flush_restart(self, member: str, *, timeout: float | None = 30) -> None:
        """Withdraws the scheduled restart of a member, if there is one."""
        self._change(c.client_flush_restart, member, timeout=timeout)

    def rolling_restart(
        self,
        members: Iterable[str] | None = None,
        *,
        if_pending: bool = False,
        if_older_than: str | None = None,
        no_terminate: bool = False,
        terminate: bool = False,
        wait: int | None = None,
        on_phase: OnPhase | None = None,
        timeout: float | None = 3600,
    ) -> tuple[str, ...]:
        """Restarts the replicas one by one, switches over, and waits until all members stream.

        Returns the restarted members. `members` limits the restart; an empty list restarts none.
        You can repeat the call after any failure. It treats running work as restart() does.
        """
        chosen = _chosen(members)
        if members is not None and not chosen:  # in C, an empty list means all members
            return ()

        work = _work(no_terminate, terminate, wait)
        wishes = _restart_options(if_pending, if_older_than, None, [*chosen, *work])
        return self._change(c.client_rolling_restart, wishes, on_phase=on_phase, timeout=timeout)

    def reload(self, member: str, *, timeout: float | None = 30) -> None:
        """Makes a member read its configuration file again."""
        self._change(c.client_reload, member, timeout=timeout)

    def remove_member(self, member: str, *, timeout: float | None = 30) -> tuple[str, ...]:
        """Forgets a member that is gone, and drops its slots. Returns warnings about commits."""
        return self._change(c.client_remove_member, member, timeout=timeout)

    def reinit(
        self,
        member: str,
        *,
        force: bool = False,
        from_leader: bool = False,
        on_phase: OnPhase | None = None,
        timeout: float | None = 86400,
    ) -> None:
        """Replaces the data of a replica with a new base backup, and waits until it gets WAL again.

        `force` cancels a running task of the member, and deletes even commits that the leader
        lacks. `from_leader` takes the base backup from the leader, whatever `clonefrom` says.
        """
        flags = _flag(c.REINIT_FORCE, force) | _flag(c.REINIT_FROM_LEADER, from_leader)
        self._change(c.client_reinit, member, flags, on_phase=on_phase, timeout=timeout)

    def pause(self, *, timeout: float | None = 30) -> None:
        """Turns automatic failover off, and waits until all members have confirmed this."""
        self._change(c.client_pause, timeout=timeout)

    def resume(self, *, timeout: float | None = 30) -> None:
        """Ends the pause, and waits until all members have confirmed this."""
        self._change(c.client_resume, timeout=timeout)

    def config(self, *, timeout: float | None = 10) -> dict[str, Any]:
        """The configuration of the cluster."""
        return dict(json.loads(self._read(c.client_config, timeout=timeout)))

    def patch_config(
        self, patch: Mapping[str, Any], *, timeout: float | None = 30
    ) -> tuple[str, ...]:
        """Merges `patch` into the configuration; the value None removes a key. Returns warnings."""
        return self._change(c.client_patch_config, as_json(patch), timeout=timeout)

    def replace_config(
        self, config: Mapping[str, Any], *, timeout: float | None = 30
    ) -> tuple[str, ...]:
        """Replaces the whole configuration. Returns warnings, such as about an adjusted value."""
        return self._change(c.client_replace_config, as_json(config), timeout=timeout)

    def check_upgrade(self, to: int, *, timeout: float | None = 600) -> tuple[str, ...]:
        """Checks whether the cluster can move to a major version. Returns what would be lost."""
        return self._read(c.client_check_upgrade, to, timeout=timeout)

    def upgrade(
        self,
        to: int,
        *,
        keep: str | None = None,
        no_terminate: bool = False,
        terminate: bool = False,
        wait: int | None = None,
        on_phase: OnPhase | None = None,
        timeout: float | None = 3600,
    ) -> tuple[str, ...]:
        """Upgrades the cluster to a major version, or follows the running upgrade to that version.

        The replica `keep` stays on the old version until finalize_upgrade() or rollback_upgrade().
        Returns notes on what was lost, or must be done by hand. The call treats running work as
        restart() does.
        """
        wishes = options([("keep", keep), *_work(no_terminate, terminate, wait)])
        return self._change(c.client_upgrade_with, to, wishes, on_phase=on_phase, timeout=timeout)

    def rollback_upgrade(
        self,
        *,
        accept_loss: bool = False,
        on_phase: OnPhase | None = None,
        timeout: float | None = 600,
    ) -> None:
        """Returns to the kept replica, and gives up all commits since the upgrade.

        Without `accept_loss`, the call raises a ConflictError that names these commits.
        """
        flags = _flag(c.ACCEPT_LOSS, accept_loss)
        self._change(c.client_rollback_upgrade, flags, on_phase=on_phase, timeout=timeout)

    def finalize_upgrade(self, *, timeout: float | None = 30) -> None:
        """Gives up the way back. The kept replica then gets a full copy of the new version."""
        self._change(c.client_finalize_upgrade, timeout=timeout)

    def abort_upgrade(self, *, timeout: float | None = 30) -> None:
        """Makes the running upgrade go back to the old version."""
        self._change(c.client_abort_upgrade, timeout=timeout)

    def demote_cluster(
        self,
        *,
        host: str | None = None,
        port: int | str | None = None,
        restore_command: str | None = None,
        primary_slot_name: str | None = None,
        discard: str | None = None,
        accept_loss: bool = False,
        on_phase: OnPhase | None = None,
        timeout: float | None = 120,
    ) -> None:
        """Makes the cluster a standby of an external server or of a WAL archive.

        `discard` loses the commits that only this cluster has after a position, which a refused
        call names. If logical slots would be lost, the call needs `accept_loss`.
        """
        source = options(
            [
                ("host", host),
                ("port", port),
                ("restore_command", restore_command),
                ("primary_slot_name", primary_slot_name),
                ("discard", discard),
            ]
        )
        flags = _flag(c.ACCEPT_LOSS, accept_loss)
        self._change(c.client_demote_cluster, source, flags, on_phase=on_phase, timeout=timeout)

    def promote_cluster(
        self,
        *,
        accept_loss: bool = False,
        on_phase: OnPhase | None = None,
        timeout: float | None = 120,
    ) -> None:
        """Gives a standby cluster a primary. Demote or stop the other site first.

        If commits are at risk, the call raises ConflictError unless `accept_loss` is set.
        """
        flags = _flag(c.ACCEPT_LOSS, accept_loss)
        self._change(c.client_promote_cluster, flags, on_phase=on_phase, timeout=timeout)

    def remove(self, *, leader: str | None = None, timeout: float | None = 30) -> None:
        """Deletes all keys of the cluster from the store. While a member leads, name it."""
        self._change(c.client_remove, leader, timeout=timeout)


def _known_fields(kind: type, row: dict[str, Any]) -> dict[str, Any]:
    # A newer library can have further fields.
    known = kind.__annotations__
    return {name: None if value == "" else value for name, value in row.items() if name in known}


def _chosen(members: Iterable[str] | None) -> list[Option]:
    if isinstance(members, str):
        raise InvalidArgumentError(f"`members` takes a list of names, such as [{members!r}]")
    chosen: list[Option] = [("member", name) for name in members or ()]
    if not all(isinstance(name, str) for _, name in chosen):
        raise TypeError("each of `members` must be the name of a member, as a str")
    return chosen


def _flag(flag: int, wanted: bool) -> int:
    # Flags allow a loss of data, and the text "false" from a file or a variable would be true.
    if not isinstance(wanted, bool):
        raise TypeError(f"expected True or False, not {wanted!r}")
    return flag if wanted else 0


def _work(no_terminate: bool, terminate: bool, wait: int | None) -> list[Option]:
    return [("no_terminate", no_terminate), ("terminate", terminate), ("wait", wait)]


def _restart_options(
    if_pending: bool, if_older_than: str | None, start_timeout: int | None, more: list[Option]
) -> "Array[c_char_p]":
    return options(
        [
            ("if_pending", if_pending),
            ("if_older_than", if_older_than),
            ("start_timeout", start_timeout),
            *more,
        ]
    )
