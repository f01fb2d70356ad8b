"""Ways in which people set their clusters up. A run can combine several of them."""
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

Document = dict[str, Any]


@dataclass(frozen=True)
class Setup:
    says: str
    cluster: Document = field(default_factory=dict)  # added to bootstrap.dcs
    last_node: Document = field(default_factory=dict)  # added to the file of the last node
    effect: str = "select 1"  # returns a row on at least one node once the setup works


def parameters(**values: str) -> Document:
    return {"postgresql": {"parameters": values}}


def has_setting(name: str, value: str) -> str:
    return f"select 1 where current_setting('{name}') = '{value}'"


# Both commands run in a data directory, which is two levels below the folder of the run.
ARCHIVE = "archive"
ARCHIVED = f"../../{ARCHIVE}/%f.gz"
SETUPS: dict[str, Setup] = {
    "archive": Setup(
        "all nodes archive WAL, and restore it from this archive",
        {
            "postgresql": {
                "parameters": {
                    "archive_mode": "on",
                    "archive_timeout": "20s",
                    "archive_command": f"gzip -1 <%p >{ARCHIVED}.$$ && mv {ARCHIVED}.$$ {ARCHIVED}",
                },
                "recovery_conf": {
                    "restore_command": f"test -f {ARCHIVED} && gzip -d <{ARCHIVED} >%p"
                },
            }
        },
        effect="select 1 from pg_stat_archiver where archived_count > 0",
    ),
    "cascade": Setup("the last node streams from n1", last_node={"tags": {"replicatefrom": "n1"}}),
    "clonefrom": Setup("copies come from the last node", last_node={"tags": {"clonefrom": True}}),
    "delay": Setup(
        "the last node replays 5 s late",
        last_node={"postgresql": {"recovery_conf": {"recovery_min_apply_delay": "5s"}}},
        effect=has_setting("recovery_min_apply_delay", "5s"),
    ),
    "nofailover": Setup("the last node never leads", last_node={"tags": {"nofailover": True}}),
    "nosync": Setup("no commit waits for the last node", last_node={"tags": {"nosync": True}}),
    "priority": Setup(
        "elections prefer the last node", last_node={"tags": {"failover_priority": 2}}
    ),
    "no-failsafe": Setup("failsafe_mode: false", {"failsafe_mode": False}),
    "no-rewind": Setup(
        "a node with other WAL is copied anew",
        {
            "postgresql": {
                "use_pg_rewind": False,
                "remove_data_directory_on_diverged_timelines": True,
            }
        },
    ),
    "no-slots": Setup(
        "use_slots: false",
        {"postgresql": {"use_slots": False}},
        effect="select 1 from pg_stat_wal_receiver where slot_name is null",
    ),
    "remote-apply": Setup(
        "commits wait for the replay",
        parameters(synchronous_commit="remote_apply"),
        effect=has_setting("synchronous_commit", "remote_apply"),
    ),
    "two-standbys": Setup("synchronous_node_count: 2", {"synchronous_node_count": 2}),
    "workload": Setup(
        "one more client has large, long and prepared transactions, and changes " "tables",
        parameters(max_prepared_transactions="10"),
        effect=has_setting("max_prepared_transactions", "10"),
    ),
}


def merged(base: Document, added: Document) -> Document:
    return base | {
        key: merged(base.get(key, {}), value) if isinstance(value, dict) else value
        for key, value in added.items()
    }


def includes(whole: Document, part: Document) -> bool:
    return merged(whole, part) == whole


def set_up(file: Document, names: Iterable[str], is_last: bool) -> Document:
    """Returns the configuration of a node with these setups."""
    for name in names:
        file = merged(file, {"bootstrap": {"dcs": SETUPS[name].cluster}})
        if is_last:
            file = merged(file, SETUPS[name].last_node)
    return file
