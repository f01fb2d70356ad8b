"""The features. Each function prepares one measurement, and returns the action that is timed."""
import itertools
import json
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass

import inputs
from cluster import NODES, PREFIX, Cluster, output_of, running, until
from interfaces import BASELINE, Action, Interface, read_line, send

serial = itertools.count(5000)


@dataclass
class Trial:
    cluster: Cluster
    via: Interface
    size: int
    cleanup: ExitStack


Prepare = Callable[[Trial], Action | None]


@dataclass(frozen=True)
class Feature:
    name: str
    input: inputs.Input
    baseline: str  # empty: no other program does this job
    prepare: Prepare
    lists_input: bool = False  # the answer must have each item of the input


def stored(verb: str, path: str, *key: str) -> Prepare:
    """Reads something that the store has."""

    def prepare(trial: Trial) -> Action | None:
        cluster = trial.cluster
        return trial.via.choose(
            spiloctl=[cluster.spiloctl(verb)],
            rest=lambda: cluster.rest("GET", path),
            library=verb,
            baseline=[cluster.etcdctl("get", *key)],
        )

    return prepare


def asked(verb: str, path: str) -> Prepare:
    """Asks each member."""

    def prepare(trial: Trial) -> Action | None:
        cluster = trial.cluster
        accept = ["sh", "-c", '"$@" || [ $? = 4 ]', "-"] if verb == "doctor" else []  # findings
        return trial.via.choose(
            spiloctl=[[*accept, *cluster.spiloctl(verb, "demo")]],
            rest=lambda: cluster.ask_all(path),
            library=verb,
            baseline=[cluster.patronictl(verb, "demo")],
        )

    return prepare


def watch(trial: Trial) -> Action | None:
    """From a write to the store until the watcher has printed it."""
    cluster, via = trial.cluster, trial.via

    def write() -> tuple[str, int]:
        state = f"change{next(serial)}"
        return state, cluster.put({"members/watched": inputs.absent_member(state)})

    def seen(state: str) -> str:
        while state not in read_line(watcher):
            pass
        return state

    if via.name == "REST":
        return None
    first, revision = write()
    if via.caller:
        watcher = via.start(trial.cleanup)
        send(watcher, "watch")
    elif via.name == BASELINE:
        command = cluster.etcdctl("watch", "--prefix", f"--rev={revision}", PREFIX)
        watcher = trial.cleanup.enter_context(running(command))
    else:
        watcher = trial.cleanup.enter_context(running(cluster.spiloctl("list", "-W")))
    seen(first)
    seen(write()[0])  # the watch is established now
    return lambda: seen(write()[0])


def edit_config(trial: Trial) -> Action | None:
    cluster, value = trial.cluster, next(serial)
    patch = {"postgresql": {"parameters": {"work_mem": value}}}
    words = ["edit-config", "demo", "--force", "-p", f"work_mem={value}"]

    def is_applied(node: str) -> bool:
        show = "select setting from pg_settings where name = 'work_mem'"
        wanted = cluster.get("config")["postgresql"]["parameters"].get("work_mem", 4096)
        return bool(int(output_of(cluster.psql(node, show))) == wanted)

    # Otherwise the next measurement would compete with the nodes for the CPUs.
    trial.cleanup.callback(until, lambda: all(map(is_applied, NODES)), 0.1)
    return trial.via.choose(
        spiloctl=[cluster.spiloctl(*words)],
        rest=lambda: cluster.rest("PATCH", "/config", patch),
        library=f"edit-config {json.dumps(patch, separators=(',', ':'))}",
        baseline=[cluster.patronictl(*words)],
    )


def pause(trial: Trial) -> Action | None:
    """Pauses and resumes, each time until all members have confirmed it."""
    cluster, verbs = trial.cluster, ("pause", "resume")

    def by_rest() -> str:
        for wanted in (True, None):
            cluster.rest("PATCH", "/config", {"pause": wanted})
            until(lambda: all(cluster.status(one).get("pause") == wanted for one in NODES), 0.002)
        return ""

    return trial.via.choose(
        spiloctl=[cluster.spiloctl(verb, "--wait") for verb in verbs],
        rest=by_rest,
        library="pause",
        baseline=[cluster.patronictl(verb, "demo", "--wait") for verb in verbs],
    )


def sessions(*options: str) -> Prepare:
    def prepare(trial: Trial) -> Action | None:
        cluster = trial.cluster
        statement = """select pid, usename, datname, application_name, client_addr, client_port,
            state, query, now() - xact_start, wait_event,
            case when wait_event_type = 'Lock' then pg_blocking_pids(pid) end from pg_stat_activity"""
        return trial.via.choose(
            spiloctl=[cluster.spiloctl("sessions", *options)],
            rest=lambda: cluster.ask_all("/backends"),
            library="sessions",
            baseline=[cluster.psql(node, statement) for node in NODES],
        )

    return prepare


def query(trial: Trial) -> Action | None:
    cluster = trial.cluster
    return trial.via.choose(
        spiloctl=[cluster.spiloctl("query", "-c", "table filling")],
        baseline=[cluster.psql(cluster.leader, "table filling")],
    )


def lock(trial: Trial) -> Action | None:
    """All contenders start at once. Each takes the lock, and releases it."""
    cluster, via, name = trial.cluster, trial.via, f"lock{next(serial)}"
    if via.name == "REST":
        return None
    if via.caller:
        return via.call(f"lock {name}", callers=trial.size)
    ours = cluster.spiloctl("lock", "--quiet", name, "--", "true")
    command = cluster.etcdctl("lock", name, "true") if via.name == BASELINE else ours

    def contend() -> str:
        contenders = [subprocess.Popen(command) for _ in range(trial.size)]
        if any([one.wait() for one in contenders]):
            raise RuntimeError(f"{command} has failed")
        return ""

    return contend


def settled(trial: Trial) -> tuple[Cluster, str, str]:
    """Returns the cluster, and the primary and the standby of PostgreSQL alone."""
    trial.cluster.settle()
    trial.cluster.until_replayed(trial.cluster.leader, 2)
    return trial.cluster, *trial.cluster.pair_alone()


def restart(trial: Trial) -> Action | None:
    cluster, _, standby = settled(trial)
    return trial.via.choose(
        spiloctl=[cluster.spiloctl("restart", "demo", cluster.replica, "--force")],
        rest=lambda: cluster.rest("POST", "/restart", {}, cluster.replica),
        library=f"restart {cluster.replica}",
        baseline=[cluster.pg_ctl(standby, "restart")],
    )


def switchover(trial: Trial) -> Action | None:
    cluster, primary, standby = settled(trial)
    order = {"leader": cluster.leader, "candidate": cluster.replica}
    return trial.via.choose(
        spiloctl=[cluster.spiloctl("switchover", "--candidate", cluster.replica, "--force")],
        rest=lambda: cluster.rest("POST", "/switchover", order),
        library=f"switchover {cluster.replica}",
        baseline=[cluster.pg_ctl(primary, "stop"), cluster.pg_ctl(standby, "promote")],
    )


def reinit(trial: Trial) -> Action | None:
    cluster, primary, standby = settled(trial)
    replica, remove = cluster.replica, ["rm", "-r", str(cluster.data(standby))]

    def by_rest() -> str:
        began = cluster.status(replica)["postmaster_start_time"]
        cluster.rest("POST", "/reinitialize", {}, replica)
        until(lambda: cluster.status(replica).get("postmaster_start_time", began) != began)
        until(lambda: cluster.streams(replica))
        return ""

    return trial.via.choose(
        spiloctl=[cluster.spiloctl("reinit", "demo", replica, "--force")],
        rest=by_rest,
        library=f"reinit {replica}",
        baseline=[cluster.pg_ctl(standby, "stop"), remove, *cluster.copy_alone(primary, standby)],
    )


def backup(trial: Trial) -> Action | None:
    """The baseline becomes pgBackRest, with the same settings and repository."""
    cluster = trial.cluster
    return trial.via.choose(
        spiloctl=[["sh", "-c", '"$@" 2>&1', "-", *cluster.spilo_backup("now", "--type", "full")]],
        baseline=[cluster.spilo_backup("pgbackrest", "backup", "--type=full")],
    )


def reading(name: str, source: inputs.Input, path: str, key: str, *options: str) -> Feature:
    return Feature(name, source, "etcdctl", stored(name, path, PREFIX + key, *options), True)


FEATURES = [
    reading("list", inputs.MEMBERS, "/cluster", "", "--prefix"),
    Feature("watch", inputs.MEMBERS, "etcdctl", watch),
    reading("show-config", inputs.PARAMETERS, "/config", "config"),
    Feature("edit-config", inputs.PARAMETERS, "patronictl", edit_config),
    Feature("pause", inputs.PARAMETERS, "patronictl", pause),
    Feature("version", inputs.PARAMETERS, "patronictl", asked("version", "/patroni")),
    Feature("why", inputs.PARAMETERS, "", asked("why", "/why")),
    Feature("doctor", inputs.PARAMETERS, "", asked("doctor", "/doctor")),
    reading("history", inputs.HISTORY, "/history", "history"),
    reading("events", inputs.EVENTS, "/events", "events"),
    Feature("sessions", inputs.SESSIONS, "psql", sessions(), lists_input=True),
    Feature("blocked", inputs.WAITERS, "psql", sessions("--blocked"), lists_input=True),
    Feature("query", inputs.ROWS, "psql", query, lists_input=True),
    Feature("lock", inputs.CONTENDERS, "etcdctl", lock),
    Feature("restart", inputs.DATABASE, "pg_ctl", restart),
    Feature("switchover", inputs.DATABASE, "pg_ctl", switchover),
    Feature("reinit", inputs.DATABASE, "pg_basebackup", reinit),
    Feature("backup", inputs.BACKED_UP, "pgbackrest", backup),
]
