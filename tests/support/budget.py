#!/usr/bin/env python3
"""Estimates how long `run.sh --long` takes on two cores, and fails if that exceeds the budget."""

import argparse
import json
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from results import read_durations

SLOTS = 4  # run.sh runs so many tests at a time on two cores
WITHOUT_COST = 10  # seconds of a test that has neither a record nor a COST
STAGES = ("stage build", "stage sanitizers")
FULL_MINUTES = 61  # of --full with its builds, from a clean clone: see ../README.md


@dataclass
class Test:
    name: str
    cost: float
    seconds: float
    labels: set[str]
    locks: set[str]
    slots: int
    after: set[str]  # the tests that must end first, such as those that set up a fixture


def read_tests(build: Path, records: dict[str, float]) -> list[Test]:
    # ctest writes into the directory in which it runs, and another ctest may run in `build`.
    with tempfile.TemporaryDirectory() as scratch:
        Path(scratch, "CTestTestfile.cmake").write_text(f"subdirs([[{build.resolve()}]])\n")
        listing = subprocess.check_output(["ctest", "--show-only=json-v1"], cwd=scratch)
    tests = []
    for test in json.loads(listing)["tests"]:
        given = {one["name"]: one["value"] for one in test["properties"]}
        cost = given.get("COST", 0)
        tests.append(
            Test(
                name=test["name"],
                cost=cost,
                seconds=records.get(test["name"], cost or WITHOUT_COST),
                labels=set(given.get("LABELS", [])),
                locks=set(given.get("RESOURCE_LOCK", [])),
                slots=SLOTS if given.get("RUN_SERIAL") else min(SLOTS, given.get("PROCESSORS", 1)),
                after=set(given.get("DEPENDS", [])),
            )
        )
    return tests


def with_fixtures(selected: list[Test], tests: list[Test]) -> list[Test]:
    """ctest repeats a test of an earlier level if a selected test needs its fixture."""
    needed = {name for test in selected for name in test.after | {test.name}}
    found = [test for test in tests if test.name in needed]
    return found if len(found) == len(selected) else with_fixtures(found, tests)


def duration(tests: list[Test]) -> float:
    """Schedules like ctest: the highest COST first, as soon as its slots and locks are free."""
    waiting = sorted(tests, key=lambda test: -test.cost)
    running: list[tuple[float, Test]] = []
    unfinished = {test.name for test in tests}
    now = 0.0
    while unfinished:
        for test in list(waiting):
            is_free = test.slots + sum(other.slots for _, other in running) <= SLOTS
            is_locked = any(test.locks & other.locks for _, other in running)
            if is_free and not is_locked and not test.after & unfinished:
                waiting.remove(test)
                running.append((now + test.seconds, test))
        running.sort(key=lambda entry: entry[0])
        now, ended = running.pop(0)
        unfinished.remove(ended.name)
    return now


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=Path, help="a configured build directory")
    parser.add_argument("durations", type=Path, help="the records of run.sh; may be absent")
    parser.add_argument("--minutes", type=float, default=150, help="default: %(default)s")
    options = parser.parse_args()
    records = read_durations(options.durations)
    tests = read_tests(options.build, records)
    full = [test for test in tests if "long" not in test.labels]
    long = [test for test in tests if "long" in test.labels and "soak" not in test.labels]

    parts = []
    for level, selected in (("--full", full), ("--long", with_fixtures(long, tests))):
        guessed = sum(test.name not in records for test in selected)
        source = f"{guessed} not measured, but taken from their COST" if guessed else "all recorded"
        parts.append((duration(selected), f"{len(selected)} tests of {level}: {source}"))
    if all(stage in records for stage in STAGES):
        parts.append((sum(records[stage] for stage in STAGES), "builds and sanitizers: recorded"))
    else:
        text = f"not recorded; --full with them counts as at least {FULL_MINUTES} min"
        parts.append((max(0, FULL_MINUTES * 60 - duration(full)), f"builds and sanitizers: {text}"))
    for seconds, text in parts:
        print(f"{seconds / 60:6.1f} min  {text}")
    total = sum(seconds for seconds, _ in parts) / 60
    print(f"{total:6.1f} min  is the estimate for two cores; the budget is {options.minutes:g} min")
    if total > options.minutes:
        longest = sorted(full + long, key=lambda test: -test.seconds * test.slots)[:10]
        print("The longest tests:", ", ".join(f"{it.name} {it.seconds:.0f} s" for it in longest))
        sys.exit("--long exceeds its budget. Move repetitions to --soak, with spilo_soak.")


if __name__ == "__main__":
    main()
