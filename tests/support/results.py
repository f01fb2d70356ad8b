#!/usr/bin/env python3
"""Writes the results of ctest into the journal of tests/run.sh, and sums them up."""

import argparse
import re
import signal
import sys
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

OUTPUT = re.compile(r"(\d+): (.*)")
RESULT = re.compile(r" *\d+/\d+ Test +#(\d+): (\S+) \.* *(.*?) +([\d.]+) sec")
# A script prints the reason at the start of a line, and doctest after the place of the MESSAGE.
REASON = re.compile(r"(?:\S+ MESSAGE: )?skipped: (.+)")
# ctest's percentage counts a skipped test as passed. The other lines come from --verbose.
NOISE = re.compile(
    r"\d+% tests passed|UpdateCTestConfiguration|(Done c|C)onstructing a list|Updating test list"
    r"|Added \d+ tests|Checking test dependency|test \d+$|The following tests passed|\t\S+$|$"
)
EXCUSE = "the machine lacks "
STAGE = "stage"  # in place of a build directory: the line has the duration of a stage of run.sh


class Result(NamedTuple):
    """A line of the journal."""

    build: str
    name: str
    outcome: str  # passed, skipped or failed
    seconds: str
    reason: str  # why the test was skipped, or why a passed test has skipped a part

    def title(self) -> str:
        return self.name if self.build == "build" else f"{self.name} ({self.build})"


def read_journal(journal: Path) -> list[Result]:
    """Returns the last result of each test."""
    lines = journal.read_text(encoding="utf-8").split("\n")[1:-1]
    results = [Result(*line.split("\t")) for line in lines]
    return list({(result.build, result.name): result for result in results}.values())


def record(journal: Path, build: str) -> None:
    """Reads the output of `ctest --verbose`, and prints a test's output only if it has failed."""
    outputs: dict[str, list[str]] = defaultdict(list)
    for raw in sys.stdin.buffer:
        line = raw.decode(errors="replace").rstrip("\n")
        if output := OUTPUT.fullmatch(line):
            outputs[output[1]].append(output[2])
        elif ended := RESULT.fullmatch(line):
            number, name, status, seconds = ended.groups()
            outcome = {"Passed": "passed", "***Skipped": "skipped"}.get(status, "failed")
            lines = outputs.pop(number, [])
            reasons = [" ".join(found[1].split()) for found in map(REASON.match, lines) if found]
            if outcome == "skipped":
                reason = reasons[-1] if reasons else "the test gives no reason"
            else:
                reason = "; ".join(dict.fromkeys(reasons))
            with journal.open("a", encoding="utf-8") as file:
                print(*Result(build, name, outcome, seconds, reason), sep="\t", file=file)
            shown = lines if outcome == "failed" else lines[-10:] if outcome == "skipped" else []
            print(line, *shown, sep="\n", flush=True)
        elif not NOISE.match(line):
            print(line, flush=True)


def summarize(journal: Path, strict: bool) -> bool:
    """Prints the closing lines of a run. Returns whether the run has passed."""
    results = [result for result in read_journal(journal) if result.build != STAGE]
    passed = [result for result in results if result.outcome == "passed"]
    skipped = [result for result in results if result.outcome == "skipped"]
    refused = [result for result in skipped if strict and not result.reason.startswith(EXCUSE)]
    partly = [result for result in passed if result.reason]
    failed = [result for result in results if result.outcome == "failed"] + refused

    for result in partly:
        print(f"{result.title()} has skipped a part: {result.reason}")
    for result in skipped:
        verdict = "FAILS, because this level allows no such skip" if result in refused else ""
        print(f"{result.title()} {verdict or 'is skipped'}: {result.reason}")
    if failed:
        print(f"Failed: {', '.join(map(Result.title, failed))}.")
    print(f"{len(passed)} passed, {len(failed)} failed, {len(skipped) - len(refused)} skipped")
    groups = {"Skipped": skipped, "Skipped in part": partly}
    if skipped or partly:
        print(*(f"{key}: {', '.join(map(Result.title, v))}." for key, v in groups.items() if v))
    return not failed


def read_durations(file: Path) -> dict[str, float]:
    lines = file.read_text(encoding="utf-8").splitlines() if file.exists() else []
    return {name: float(seconds) for name, seconds in (line.split("\t") for line in lines)}


def write_durations(journal: Path, file: Path) -> None:
    """Puts the seconds of the stages and of the passed tests into a file, and keeps its others."""
    durations = read_durations(file)
    for result in read_journal(journal):
        if result.outcome == "passed" and result.build in ("build", STAGE):
            name = f"{STAGE} {result.name}" if result.build == STAGE else result.name
            durations[name] = float(result.seconds)
    lines = (f"{name}\t{seconds:.0f}\n" for name, seconds in sorted(durations.items()))
    file.write_text("".join(lines), encoding="utf-8")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("journal", type=Path)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("record", help=record.__doc__).add_argument("build")
    commands.add_parser("summarize", help=summarize.__doc__).add_argument(
        "--strict", action="store_true", help="a skip fails, unless the machine lacks something"
    )
    commands.add_parser("durations", help=write_durations.__doc__).add_argument("file", type=Path)
    options = parser.parse_args()
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    if options.command == "record":
        record(options.journal, options.build)
    elif options.command == "durations":
        write_durations(options.journal, options.file)
    elif not summarize(options.journal, options.strict):
        sys.exit(1)


if __name__ == "__main__":
    main()
