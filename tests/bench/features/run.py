#!/usr/bin/python3 -B
"""Times each feature through each interface, beside a baseline. See ../README.md."""
import argparse
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from cluster import HERE, Cluster, Command
from features import FEATURES, Feature, Trial
from inputs import MARK, Input
from interfaces import BASELINE, Interface, find_callers
from table import Row, print_table

OPTIONAL_PROGRAMS = ("etcdctl", "patronictl", "pgbackrest")
# These features have their own script and table. The words stand between the binaries and the seed.
SCRIPTS: dict[str, list[str]] = {"router": ["--seed"], "restore": []}
# These are steps of the router's story, with the count of `--smallest` and the usual one.
ROUTER_STEPS = {
    "logins": ("login_costs", 1, 7),
    "fresh-reads": ("fresh_costs", 2, 20),
    "replays": ("replay_costs", 1, 4),
}
SKIPPED = 77


def lacks_baseline(feature: Feature) -> str:
    if feature.baseline in OPTIONAL_PROGRAMS and not shutil.which(feature.baseline):
        return f"{feature.baseline} is not installed"
    return "" if feature.baseline else "no other program does this job"


def time_once(feature: Feature, via: Interface, size: int) -> float | None:
    with ExitStack() as cleanup:
        action = feature.prepare(Trial(via.cluster, via, size, cleanup))
        if not action:
            return None
        began = time.perf_counter()
        answer = action()
        seconds = time.perf_counter() - began
    if feature.lists_input and answer.count(MARK) < size:
        raise RuntimeError(f"{feature.name} through {via.name} lacks items: {answer[:1000]}")
    return seconds


def compare(
    feature: Feature, interfaces: list[Interface], size: int, rounds: int, chance: random.Random
) -> Iterator[Row]:
    """The interfaces take turns, so that a busy machine slows all of them down."""
    usable = [via for via in interfaces if via.name != BASELINE or not lacks_baseline(feature)]
    times = defaultdict(list)
    for _ in range(rounds):
        for via in chance.sample(usable, len(usable)):
            if seconds := time_once(feature, via, size):
                times[via.name].append(seconds)
    floor = min(times.pop(BASELINE, []), default=None)
    for name, all_seconds in times.items():
        unit = feature.input.unit
        yield Row(feature.name, name, size, unit, min(all_seconds), feature.baseline, floor)


def measure(
    source: Input, features: list[Feature], callers: dict[str, Command], options: argparse.Namespace
) -> Iterator[Row]:
    """Each input has its own cluster. Its sizes and content depend only on the seed."""
    content, order = random.Random(f"{options.seed} {source.unit}"), random.Random(options.seed)
    factor, present = content.uniform(0.8, 1.2), 0
    rounds = 1 if options.smallest else options.rounds or source.rounds
    with Cluster(options.binaries, source.backups) as cluster:
        names = ["spiloctl", "REST", *callers, BASELINE]
        interfaces = [Interface(name, cluster, callers.get(name)) for name in names]
        for usual in source.sizes[:1] if options.smallest else source.sizes:
            size = round(usual * factor)
            source.grow(cluster, range(present, size), content)
            present = size
            for feature in features:
                print(f"{feature.name}: {size:,} {source.unit}", file=sys.stderr)
                yield from compare(feature, interfaces, size, rounds, order)


def run_script(name: str, options: argparse.Namespace) -> bool:
    print(f"\n{name}", flush=True)
    command = [HERE.parent / f"{name}.sh", options.binaries, *SCRIPTS[name], str(options.seed)]
    return subprocess.run(command, check=False).returncode == 0


def run_router_steps(names: list[str], options: argparse.Namespace) -> bool:
    print(f"\n{', '.join(names)}", flush=True)
    steps = [
        f"{step}={smallest if options.smallest else usual}"
        for step, smallest, usual in (ROUTER_STEPS[name] for name in names)
    ]
    story = [HERE.parents[1] / "router/story.sh", options.binaries, "etcd", "strict_mode"]
    status = subprocess.run([*story, f"seed={options.seed}", *steps], check=False).returncode
    return status in (0, SKIPPED)


def parse_options() -> argparse.Namespace:
    names = [feature.name for feature in FEATURES]
    all_names = [*names, *SCRIPTS, *ROUTER_STEPS]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=lambda text: Path(text).absolute(), help="e.g. build/bin")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    parser.add_argument("--only", type=lambda text: text.split(","), help=",".join(all_names))
    parser.add_argument("--rounds", type=int, help="default: 3 to 7, by the feature's cost")
    parser.add_argument("--smallest", action="store_true", help="one round of the smallest input")
    options = parser.parse_args()
    options.only = options.only or (names if options.smallest else all_names)
    if unknown := set(options.only) - set(all_names):
        parser.error(f"unknown features: {', '.join(sorted(unknown))}")
    return options


def main() -> None:
    options = parse_options()
    print(f"seed {options.seed}", flush=True)
    by_input = defaultdict(list)
    chosen = [one for one in FEATURES if one.name in options.only]
    with tempfile.TemporaryDirectory() as scratch:
        callers, skipped = find_callers(options.binaries, Path(scratch)) if chosen else ({}, {})
        for feature in chosen:
            reason = lacks_baseline(feature)
            if reason and feature.input.backups:
                skipped[feature.name] = reason
                continue
            if reason:
                skipped[f"the baseline of {feature.name}"] = reason
            by_input[feature.input].append(feature)
        rows = [row for one in by_input.items() for row in measure(*one, callers, options)]

    if rows:
        print_table(rows)
    for what, reason in skipped.items():
        print(f"skipped: {what}: {reason}")
    failed = [one for one in SCRIPTS if one in options.only and not run_script(one, options)]
    steps = [one for one in ROUTER_STEPS if one in options.only]
    if steps and not run_router_steps(steps, options):
        failed += steps
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
