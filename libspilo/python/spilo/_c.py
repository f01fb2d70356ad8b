"""The functions of spilo.h, without their prefix. A test compares this file with the header."""

from ctypes import CFUNCTYPE, POINTER, c_char_p, c_int, c_int64, c_uint, c_uint64, c_void_p
from typing import Any

from . import _structs as structs
from ._convert import lines
from ._library import NOTHING, TEXT, Function, Output, T, handle, optional, plain, struct, take_text

ANY_CLUSTER = "*"
ACCEPT_LOSS = 1
REINIT_FORCE = 1
REINIT_FROM_LEADER = 2

OnPhase = CFUNCTYPE(None, c_void_p, c_char_p, c_char_p, c_char_p, c_int64)
OnRole = CFUNCTYPE(None, c_void_p, c_int, c_int)
OnLog = CFUNCTYPE(None, c_void_p, c_int, c_char_p)
OnDemotion = CFUNCTYPE(None, c_void_p, c_char_p)
OnEvent = CFUNCTYPE(None, c_void_p, c_int, c_uint64)
OnLeader = CFUNCTYPE(None, c_void_p, c_char_p)

_OPTIONS = POINTER(c_char_p)
_PHASES = (OnPhase, c_void_p)

_LINES = Output(c_char_p, lambda text: lines(take_text(text)))
_TOKEN = Output(c_uint64, lambda token: int(token.value))
_DESCRIPTOR = Output(c_int, lambda descriptor: int(descriptor.value))
_CLIENT = handle("spilo_client_close")
_CHANGES = handle("spilo_changes_close")
_WATCH = handle("spilo_watch_close")
_AGENT = handle("spilo_agent_close")
_ELECTION = handle("spilo_election_close")
_STATE = struct(structs.State, structs.State.copy, "spilo_state_free")
_STATUS = struct(structs.Status, structs.Status.copy, "spilo_status_free")
_NAMES = struct(structs.Names, structs.Names.copy, "spilo_names_free")
_HISTORY = struct(structs.History, structs.History.copy, "spilo_history_free")
_EXPLANATION = struct(structs.Explanation, structs.Explanation.copy, "spilo_explanation_free")
_VERSIONS = struct(structs.Versions, structs.Versions.copy, "spilo_versions_free")


def _method(name: str, output: Output[T], *parameters: Any) -> Function[T]:
    """Declares a function whose first parameter is a handle."""
    return Function(name, output, c_void_p, *parameters)


def _blocking(name: str, output: Output[T], *parameters: Any) -> Function[T]:
    """Declares a method whose last input is `limit_ms`."""
    return _method(name, output, *parameters, c_int64)


client_from_file = Function("spilo_client_from_file", _CLIENT, c_char_p, c_char_p)
client_from_url = Function("spilo_client_from_url", _CLIENT, c_char_p, c_char_p, _OPTIONS)
client_clone = _method("spilo_client_clone", _CLIENT)
client_cancel = plain("spilo_client_cancel", None, c_void_p)
client_cluster = _method("spilo_client_cluster", TEXT)
client_for_cluster = _method("spilo_client_for_cluster", _CLIENT, c_char_p)
client_with_reason = _method("spilo_client_with_reason", _CLIENT, c_char_p)

client_clusters = _blocking("spilo_client_clusters", _NAMES)
client_state = _blocking("spilo_client_state", _STATE)
client_wait = _blocking("spilo_client_wait", _STATE, _OPTIONS)
client_plan = _blocking("spilo_client_plan", TEXT, c_char_p, _OPTIONS)
client_history = _blocking("spilo_client_history", _HISTORY)
client_why = _blocking("spilo_client_why", _EXPLANATION)
client_versions = _blocking("spilo_client_versions", _VERSIONS)
client_doctor = _blocking("spilo_client_doctor", TEXT)
client_events = _blocking("spilo_client_events", TEXT)
client_sessions = _blocking("spilo_client_sessions", TEXT)
client_risks = _method("spilo_client_risks", _LINES, c_char_p, c_int64, POINTER(c_char_p))
client_config = _blocking("spilo_client_config", TEXT)

client_switchover_with = _blocking(
    "spilo_client_switchover_with", TEXT, c_char_p, c_char_p, _OPTIONS, *_PHASES
)
client_failover = _blocking("spilo_client_failover", NOTHING, c_char_p, c_char_p, c_uint, *_PHASES)
client_schedule_switchover = _blocking(
    "spilo_client_schedule_switchover", NOTHING, c_int64, c_char_p, c_char_p
)
client_flush_switchover = _blocking("spilo_client_flush_switchover", NOTHING)

client_restart_with = _blocking("spilo_client_restart_with", NOTHING, c_char_p, _OPTIONS, *_PHASES)
client_schedule_restart = _blocking(
    "spilo_client_schedule_restart", NOTHING, c_int64, c_char_p, _OPTIONS
)
client_flush_restart = _blocking("spilo_client_flush_restart", NOTHING, c_char_p)
client_rolling_restart = _blocking("spilo_client_rolling_restart", _LINES, _OPTIONS, *_PHASES)
client_reload = _blocking("spilo_client_reload", NOTHING, c_char_p)
client_remove_member = _blocking("spilo_client_remove_member", _LINES, c_char_p)
client_reinit = _blocking("spilo_client_reinit", NOTHING, c_char_p, c_uint, *_PHASES)

client_pause = _blocking("spilo_client_pause", NOTHING)
client_resume = _blocking("spilo_client_resume", NOTHING)
client_patch_config = _blocking("spilo_client_patch_config", _LINES, c_char_p)
client_replace_config = _blocking("spilo_client_replace_config", _LINES, c_char_p)

client_check_upgrade = _blocking("spilo_client_check_upgrade", _LINES, c_int)
client_upgrade_with = _blocking("spilo_client_upgrade_with", _LINES, c_int, _OPTIONS, *_PHASES)
client_rollback_upgrade = _blocking("spilo_client_rollback_upgrade", NOTHING, c_uint, *_PHASES)
client_finalize_upgrade = _blocking("spilo_client_finalize_upgrade", NOTHING)
client_abort_upgrade = _blocking("spilo_client_abort_upgrade", NOTHING)
client_demote_cluster = _blocking(
    "spilo_client_demote_cluster", NOTHING, _OPTIONS, c_uint, *_PHASES
)
client_promote_cluster = _blocking("spilo_client_promote_cluster", NOTHING, c_uint, *_PHASES)
client_remove = _blocking("spilo_client_remove", NOTHING, c_char_p)

client_watch_into = _method("spilo_client_watch_into", _WATCH, c_void_p, c_uint64)
changes_open = Function("spilo_changes_open", _CHANGES)
changes_descriptor = plain("spilo_changes_descriptor", c_int, c_void_p)
changes_next = _method("spilo_changes_next", optional(_STATE), POINTER(c_uint64))

agent_open_as = Function("spilo_agent_open_as", _AGENT, c_char_p, c_char_p, _OPTIONS)
agent_from_text_as = Function("spilo_agent_from_text_as", _AGENT, c_char_p, c_char_p, _OPTIONS)
agent_clone = _method("spilo_agent_clone", _AGENT)
agent_cancel = plain("spilo_agent_cancel", None, c_void_p)
agent_on_log = _method("spilo_agent_on_log", NOTHING, OnLog, c_void_p)
agent_before_demotion = _method(
    "spilo_agent_before_demotion", NOTHING, OnDemotion, c_void_p, c_int64
)
agent_start = _blocking("spilo_agent_start", NOTHING, OnRole, c_void_p)
agent_role = plain("spilo_agent_role", c_int, c_void_p)
agent_status = _method("spilo_agent_status", _STATUS)
agent_may_write = plain("spilo_agent_may_write", c_int, c_void_p)
agent_token = plain("spilo_agent_token", c_uint64, c_void_p)
agent_wait_for = _blocking("spilo_agent_wait_for", NOTHING, c_int)
agent_wait = _blocking("spilo_agent_wait", NOTHING)
agent_reload = _blocking("spilo_agent_reload", NOTHING)
agent_reload_text = _blocking("spilo_agent_reload_text", NOTHING, c_char_p)
agent_set_tags = _blocking("spilo_agent_set_tags", NOTHING, c_char_p)
agent_stop = _blocking("spilo_agent_stop", NOTHING)
agent_detach = _blocking("spilo_agent_detach", NOTHING)

election_open = Function("spilo_election_open", _ELECTION, c_char_p, c_char_p, c_char_p, c_int64)
election_clone = _method("spilo_election_clone", _ELECTION)
election_cancel = plain("spilo_election_cancel", None, c_void_p)
election_on_leader = _method("spilo_election_on_leader", NOTHING, OnLeader, c_void_p)
election_start = _method("spilo_election_start", NOTHING, OnEvent, c_void_p)
election_wait_for_lock = _blocking("spilo_election_wait_for_lock", _TOKEN)
election_hold = _method("spilo_election_hold", _DESCRIPTOR, c_int64, POINTER(c_uint64))
election_token = plain("spilo_election_token", c_uint64, c_void_p)
election_time_left = plain("spilo_election_time_left", c_int64, c_void_p)
election_leader = _blocking("spilo_election_leader", TEXT)
election_resign = _blocking("spilo_election_resign", NOTHING)
election_stop = _blocking("spilo_election_stop", NOTHING)
