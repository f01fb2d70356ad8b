#!/usr/bin/python3
"""Plays random faults on a real PostgreSQL cluster and checks that its promises hold."""
import argparse
import os
import shlex
import shutil
import sys
import tempfile
import time
from functools import partial
from pathlib import Path

import report
import schedule
import workload
import world
from clients import TABLE, Clients, query
from cluster import Cluster, Settings
from hosts import bridge_up, wait_until
from journal import Journal, now
from report import Figures
from rounds import Rounds
from schedule import KINDS
from setups import SETUPS, includes
from stores import STORES

HERE = Path(__file__).resolve().parent
EXPLANATION = (
    """
A run starts a cluster whose nodes are hosts of their own, in network namespaces on a bridge. Each
has spilod, PostgreSQL and a small disk. Nothing leaves these namespaces, and all of it ends with
this program. Clients write to every node all the time and remember what was acknowledged.

The run then goes from round to round. A round draws some faults from the seed, plays them, undoes
them, and waits until the cluster is healthy again. Then it checks:
  - Two nodes never acknowledged rows side by side.
  - No acknowledged row is missing. With asynchronous replication the last rows of a primary that
    died may be missing, but none from before the faults and none from the middle.
  - The cluster became healthy without help: one leader, all others stream from it, writes succeed.
  - All nodes have the same data.
  - In the end neither processes nor files are left behind.

If a check fails, the run keeps all logs, prints the faults with their times and the command that
repeats them, and ends with exit status 1.

kinds of faults:
"""
    + "\n".join(f"  {name:18} {kind.says}" for name, kind in KINDS.items())
    + """

setups:
"""
    + "\n".join(f"  {name:18} {setup.says}" for name, setup in SETUPS.items())
    + """

examples:
  tests/faults/run.py --store etcd --mode quorum --nodes 3 --minutes 20 --seed 7
  tests/faults/run.py --seed 7 --first 13 --rounds 1          only round 13 of that run
  tests/faults/run.py --rounds 1 --play '0+20 freeze-agent 0; 5+10 cut 1 peers, both'
                                                              two given faults: begin, duration,
                                                              kind, 0 for the leader, and how
  tests/faults/run.py --only cut,switchover --rounds 5        two kinds of faults
  tests/faults/run.py --setup archive cascade workload        another cluster than the plain one
"""
)


def parse(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__,
        epilog=EXPLANATION,
        prog="run.py",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )

    def kinds(text: str) -> list[str]:
        names = text.split(",")
        unknown = [name for name in names if name not in KINDS]
        if unknown:
            raise argparse.ArgumentTypeError(f'no such kind of fault: {", ".join(unknown)}')
        return names

    parser.add_argument("--store", choices=STORES, default="etcd", help="default: %(default)s")
    parser.add_argument(
        "--mode",
        choices=("async", "on", "quorum", "default"),
        default="quorum",
        help="synchronous_mode: which standbys commits wait for. With `default` the files set "
        "neither a mode nor a ttl or timeout; default: %(default)s",
    )
    parser.add_argument("--strict", action="store_true", help="synchronous_mode_strict")
    parser.add_argument(
        "--nodes", type=int, choices=(2, 3, 5), default=3, help="default: %(default)s"
    )
    parser.add_argument(
        "--setup",
        nargs="+",
        choices=SETUPS,
        default=[],
        metavar="NAME",
        help="how the cluster is set up; default: none of the setups below",
    )
    parser.add_argument(
        "--seed",
        type=int,
        default=1,
        help="the same seed draws the same faults; default: %(default)s",
    )
    parser.add_argument(
        "--minutes",
        type=float,
        default=10,
        help="begin no new round after that time; default: %(default)s",
    )
    parser.add_argument("--rounds", type=int, help="end after so many rounds, whatever the time")
    parser.add_argument("--first", type=int, default=1, help="number of the first round")
    parser.add_argument(
        "--play",
        type=schedule.read,
        metavar="FAULTS",
        help="play these faults in each round: what a failed run prints",
    )
    parser.add_argument(
        "--only",
        type=kinds,
        default=list(KINDS),
        metavar="KIND,…",
        help="draw only these kinds of faults",
    )
    parser.add_argument(
        "--without", type=kinds, default=[], metavar="KIND,…", help="draw none of these"
    )
    parser.add_argument(
        "--ttl",
        type=int,
        default=8,
        metavar="SECONDS",
        help="of the leader key; default: %(default)s",
    )
    parser.add_argument(
        "--start-timeout",
        type=int,
        default=0,
        metavar="SECONDS",
        help="primary_start_timeout; default: %(default)s, fail over at once",
    )
    parser.add_argument(
        "--heal-within",
        type=float,
        default=240,
        metavar="SECONDS",
        help="time to become healthy after the faults; default: %(default)s",
    )
    parser.add_argument("--keep-going", action="store_true", help="go on after a failure")
    parser.add_argument(
        "--logs",
        type=Path,
        metavar="DIRECTORY",
        help="keep all logs there; default: only after a failure, in /var/tmp",
    )
    parser.add_argument(
        "--bin",
        type=Path,
        default=HERE.parents[1] / "build/bin",
        help="where spilod and spiloctl are; default: %(default)s",
    )
    parser.add_argument("--postgres", type=Path, help="programs of PostgreSQL; default: the newest")
    options = parser.parse_args(arguments)
    if options.nodes == 2 and {"nofailover", "nosync"} & set(options.setup):
        parser.error("nofailover and nosync need at least 3 nodes, so that a replica can lead")
    if options.mode == "default":
        options.ttl = 10  # libspilo's default, from which the lengths of the faults follow
    return options


def newest_postgres() -> Path:
    found = sorted(
        Path("/usr/lib/postgresql").glob("*/bin/postgres"), key=lambda path: int(path.parts[-3])
    )
    if not found:
        sys.exit("There is no PostgreSQL below /usr/lib/postgresql. See --postgres.")
    return found[-1].parent


def has_setup(cluster: Cluster, name: str) -> bool:
    """Whether the agents report this setup, and the servers show its effect."""
    setup, last = SETUPS[name], cluster.nodes[-1]
    return (
        includes(last.status("config"), setup.cluster)
        and includes(last.status().get("tags", {}), setup.last_node.get("tags", {}))
        and any(query(node.address, setup.effect) for node in cluster.nodes)
    )


def play(options: argparse.Namespace, folder: Path, journal: Journal) -> Figures:
    settings = Settings(
        options.nodes,
        options.mode,
        options.strict,
        options.ttl,
        options.start_timeout,
        tuple(options.setup),
    )
    store = STORES[options.store](folder)
    store.start()
    cluster = Cluster(
        folder,
        options.bin.resolve(),
        options.postgres or newest_postgres(),
        store,
        settings,
        journal,
    )
    clients = Clients(cluster)
    kinds = [kind for kind in options.only if kind not in options.without]
    rounds = Rounds(cluster, clients, kinds, options.seed, options.heal_within)
    with cluster.running():
        wait_until(lambda: not cluster.trouble(), 240, "a new cluster is healthy")
        query(cluster.last_leader.address, f"create table {TABLE} (id bigint primary key)")
        if "workload" in options.setup:
            query(cluster.last_leader.address, workload.CREATE)
            addresses = [node.address for node in cluster.nodes]
            clients.all.append(workload.Workload(addresses, options.seed))
        clients.start()
        wait_until(lambda: clients.count() > 10, 60, "clients can write")
        for name in options.setup:
            wait_until(partial(has_setup, cluster, name), 120, f"the setup {name} takes effect")
        journal.say(f"{cluster.last_leader.name} leads a new cluster")
        end = time.monotonic() + options.minutes * 60
        number = options.first
        while (
            time.monotonic() < end
            if options.rounds is None
            else number < options.first + options.rounds
        ):
            passed = rounds.play(number, options.play or rounds.draw(number))
            if not passed and not options.keep_going:
                return rounds.figures
            number += 1
        rounds.finish()
    return rounds.figures


def keep_logs(options: argparse.Namespace, folder: Path, journal: Journal) -> Path:
    kept: Path = options.logs or Path(tempfile.mkdtemp(prefix="spilo-faults-logs-", dir="/var/tmp"))
    kept.mkdir(parents=True, exist_ok=True)
    for log in [*folder.glob("*.log"), *folder.glob("*.yml"), *folder.glob("n*/*.log")]:
        name = log.name if log.parent == folder else f"{log.parent.name}.{log.name}"
        try:
            shutil.copyfile(log, kept / name)
        except OSError as error:
            journal.say(f"{log} is not kept: {error}")
    (kept / "schedule.txt").write_text("\n".join(journal.lines) + "\n")
    return kept


def command_again(options: argparse.Namespace, figures: Figures) -> str:
    """Plays the last round alone, which failed unless --keep-going was given."""
    words = ["tests/faults/run.py", "--store", options.store, "--mode", options.mode]
    words += ["--strict"] if options.strict else []
    words += ["--setup", *options.setup] if options.setup else []
    for name in ("nodes", "ttl", "start_timeout"):
        words += [f'--{name.replace("_", "-")}', str(getattr(options, name))]
    return shlex.join([*words, "--rounds", "1", "--play", figures.last])


def main() -> int:
    arguments = sys.argv[1:]
    options = parse(arguments[1:] if arguments[:1] == [world.INSIDE] else arguments)
    world.enter(__file__, arguments)
    folder = Path(tempfile.mkdtemp(prefix="spilo-faults-"))
    journal = Journal()
    began = now()
    figures = Figures()
    try:
        world.run("mount", "-t", "tmpfs", "-o", "mode=755", "faults", str(folder))
        bridge_up()
        figures = play(options, folder, journal)
    except (TimeoutError, RuntimeError, KeyboardInterrupt) as error:
        figures.failures.append(f"{type(error).__name__}: {error}")
    minutes = (now() - began) / 60
    print(f"\n{report.table(figures, options.seed, minutes)}", flush=True)
    if figures.failures or options.logs:
        kept = keep_logs(options, folder, journal)
    if figures.failures:
        print(
            "\nFAILED:",
            *figures.failures,
            f"All logs are in {kept}.",
            f"The seed was {options.seed}. To play the last round again:",
            command_again(options, figures),
            sep="\n",
        )
    # The kernel removes the mounts when this program's namespace ends. Only the directory on which
    # they were mounted is outside of the namespace, and must be removed here.
    world.run("umount", "-l", str(folder))
    folder.rmdir()
    return 1 if figures.failures else 0


if __name__ == "__main__":
    status = main()
    sys.stdout.flush()
    os._exit(status)
