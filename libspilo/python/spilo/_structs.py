"""The structs of spilo.h. Each copies itself into a value that outlives the library's memory."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterable
from ctypes import POINTER, Structure, c_char_p, c_int, c_int64, c_size_t, c_uint64

from . import _values as values
from ._convert import date_of_ms, decode, lines


def _texts(ending_with_null: Iterable[bytes | None]) -> tuple[str, ...]:
    return tuple(map(decode, itertools.takewhile(lambda t: t is not None, ending_with_null)))


class Member(Structure):
    _fields_ = [
        ("name", c_char_p),
        ("host", c_char_p),
        ("port", c_int),
        ("role", c_int),
        ("state", c_char_p),
        ("api_url", c_char_p),
        ("timeline", c_int64),
        ("lag", c_int64),
        ("pending_restart", c_int),
        ("tags", POINTER(c_char_p)),
        ("restart_at_ms", c_int64),
        ("site", c_char_p),
        ("unfit", POINTER(c_char_p)),
    ]

    def copy(self) -> values.Member:
        tags = _texts(self.tags)
        return values.Member(
            name=decode(self.name),
            role=values.MemberRole(self.role),
            state=decode(self.state),
            host=decode(self.host) or None,
            port=self.port or None,
            api_url=decode(self.api_url),
            timeline=self.timeline or None,
            lag=self.lag if self.lag >= 0 else None,
            pending_restart=bool(self.pending_restart),
            tags=dict(zip(tags[::2], tags[1::2])),
            scheduled_restart=date_of_ms(self.restart_at_ms),
            site=decode(self.site) or None,
            unfit=_texts(self.unfit),
        )


class State(Structure):
    _fields_ = [
        ("leader", POINTER(Member)),
        ("members", POINTER(POINTER(Member))),
        ("member_count", c_size_t),
        ("paused", c_int),
        ("switchover_at_ms", c_int64),
        ("switchover_candidate", c_char_p),
    ]

    def copy(self) -> values.State:
        switchover = None
        if at := date_of_ms(self.switchover_at_ms):
            candidate = decode(self.switchover_candidate) or None
            switchover = values.ScheduledSwitchover(at=at, candidate=candidate)

        return values.State(
            leader=self.leader.contents.copy() if self.leader else None,
            members=tuple(row.contents.copy() for row in self.members[: self.member_count]),
            paused=bool(self.paused),
            scheduled_switchover=switchover,
        )


class Status(Structure):
    _fields_ = [
        ("role", c_int),
        ("server", c_int),
        ("streaming", c_int),
        ("lag", c_int64),
        ("store_answers", c_int),
        ("store_problem", c_char_p),
        ("leader", c_char_p),
        ("rule", c_char_p),
        ("sentence", c_char_p),
        ("needs_operator", c_int),
    ]

    def copy(self) -> values.Status:
        return values.Status(
            role=values.Role(self.role),
            server=values.ServerState(self.server),
            streaming=bool(self.streaming),
            lag=self.lag if self.lag >= 0 else None,
            store_answers=bool(self.store_answers),
            store_problem=decode(self.store_problem) or None,
            leader=decode(self.leader) or None,
            rule=decode(self.rule) or None,
            sentence=decode(self.sentence),
            needs_operator=bool(self.needs_operator),
        )


class Names(Structure):
    _fields_ = [("names", POINTER(c_char_p)), ("count", c_size_t)]

    def copy(self) -> tuple[str, ...]:
        return tuple(decode(name) for name in self.names[: self.count])


class TimelineSwitch(Structure):
    _fields_ = [
        ("timeline", c_int64),
        ("lsn", c_uint64),
        ("reason", c_char_p),
        ("at_ms", c_int64),
        ("new_leader", c_char_p),
    ]

    def copy(self) -> values.TimelineSwitch:
        return values.TimelineSwitch(
            timeline=self.timeline,
            lsn=self.lsn,
            reason=decode(self.reason),
            at=date_of_ms(self.at_ms),
            new_leader=decode(self.new_leader) or None,
        )


class History(Structure):
    _fields_ = [("switches", POINTER(POINTER(TimelineSwitch))), ("count", c_size_t)]

    def copy(self) -> tuple[values.TimelineSwitch, ...]:
        return tuple(row.contents.copy() for row in self.switches[: self.count])


class Decision(Structure):
    _fields_ = [
        ("at_ms", c_int64),
        ("member", c_char_p),
        ("rule", c_char_p),
        ("sentence", c_char_p),
        ("event", c_char_p),
        ("inputs", c_char_p),
    ]

    def copy(self) -> values.Decision:
        return values.Decision(
            at=date_of_ms(self.at_ms),
            member=decode(self.member),
            rule=decode(self.rule),
            sentence=decode(self.sentence),
            event=decode(self.event),
            inputs=json.loads(decode(self.inputs) or "null"),
        )


class Explanation(Structure):
    _fields_ = [
        ("decisions", POINTER(POINTER(Decision))),
        ("decision_count", c_size_t),
        ("current", POINTER(POINTER(Decision))),
        ("current_count", c_size_t),
        ("notes", c_char_p),
    ]

    def copy(self) -> values.Explanation:
        return values.Explanation(
            decisions=tuple(row.contents.copy() for row in self.decisions[: self.decision_count]),
            current=tuple(row.contents.copy() for row in self.current[: self.current_count]),
            notes=lines(decode(self.notes)),
        )


class MemberVersion(Structure):
    _fields_ = [
        ("member", c_char_p),
        ("libspilo", c_char_p),
        ("patroni", c_char_p),
        ("postgres", c_int),
        ("problem", c_char_p),
    ]

    def copy(self) -> values.MemberVersion:
        return values.MemberVersion(
            member=decode(self.member),
            libspilo=decode(self.libspilo) or None,
            patroni=decode(self.patroni) or None,
            postgres=self.postgres or None,
            problem=decode(self.problem) or None,
        )


class Versions(Structure):
    _fields_ = [("members", POINTER(POINTER(MemberVersion))), ("count", c_size_t)]

    def copy(self) -> tuple[values.MemberVersion, ...]:
        return tuple(row.contents.copy() for row in self.members[: self.count])
