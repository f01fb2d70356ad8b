#!/usr/bin/python3 -B
"""Writes the generated pages of libspilo/manual/reference. Build spiloctl, unit_tests and rest_tests first."""
import argparse
import difflib
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
COMMAND = "tests/manual/references.py build/bin"
# These test cases compare the tables of settings.md and rest.md with the code. With SPILO_REWRITE they write the tables.
TABLE_TESTS = {
    "unit_tests": "settings: the page shows the table of each section",
    "rest_tests": "the page of REST paths",
}


def output(program: Path, *arguments: str) -> str:
    return subprocess.check_output([str(program), *arguments], encoding="utf-8")


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """The first column is code."""
    lines = [
        "| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |"
        for row in [head, *([f"`{name}`", *rest] for name, *rest in rows)]
    ]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])


def page(title: str, *paragraphs: str) -> str:
    return (
        "\n\n".join([f"# {title}", f"<!-- Generated from the code: {COMMAND} -->", *paragraphs])
        + "\n"
    )


class Help:
    """The parts of a text of --help, without the layout, which depends on the version of CLI11."""

    def __init__(self, text: str) -> None:
        self.about, _, rest = text.partition("\nUsage: ")
        self.usage, _, rest = rest.partition("\n")
        self.lists, _, footer = rest.partition("\nExamples:\n")
        self.examples, _, self.ending = footer.strip("\n").partition("\n\n")

    def entries(self, heading: str) -> list[tuple[str, str]]:
        lines = self.lists.partition(f"\n{heading}:\n")[2].partition("\n\n")[0]
        # A description begins in column 30, or in that column of the next line.
        found = re.findall(r"^  (\S.*\n {30}|\S.{27})(.*)", lines, flags=re.MULTILINE)
        return [
            (re.sub(r":POSITIVE| Excludes:.*| \.\.\.", "", name).strip().replace(",", ", "), text)
            for name, text in found
            if not name.startswith("-h,")
        ]

    def paragraphs(self) -> list[str]:
        arguments = self.entries("Positionals") + self.entries("Options")
        return [
            self.about.rstrip(".") + ".",
            f"`{self.usage}`",
            table(["argument", "meaning"], arguments),
            f"```\n{self.examples}\n```",
        ]


def spiloctl_page(spiloctl: Path) -> str:
    general = Help(output(spiloctl, "--help"))
    commands = [name for name, _ in general.entries("Subcommands")]
    paragraphs = [
        ", ".join(f"[{name}](#{name})" for name in commands),
        *general.paragraphs(),
        "## Exit codes",
        "```" + general.ending.removeprefix("Exit codes:") + "\n```",
    ]
    for name in commands:
        paragraphs += [f"## {name}", *Help(output(spiloctl, name, "--help")).paragraphs()]
    return page("spiloctl", *paragraphs)


def rules_page(spiloctl: Path) -> str:
    rules = json.loads(output(spiloctl, "rules", "-f", "json"))
    return page(
        "Rules",
        "After each event, an agent tries these rules in order. The first rule that applies decides, and `spiloctl why` shows its name.",
        table(["rule", "meaning"], (list(rule.values()) for rule in rules)),
    )


def metrics_page() -> str:
    """Reads the source, because no single node serves all metrics."""
    code = (SOURCE / "libspilo/src/rest/metrics.cpp").read_text(encoding="utf-8")
    code = re.sub(r'"\n *"', "", code)
    metrics = sorted(re.findall(r'"((?:spilo|patroni)_\w+)"(?:,\s*"([^"]+)")?', code))
    for name, text in metrics:
        if not text:
            sys.exit(f"metrics.cpp: the help text of {name} must follow its name")

    return page(
        "Metrics",
        "Each agent serves these metrics at `GET /metrics`, with the labels `scope` and `name`. Some are absent while they do not "
        "apply, such as the lag on a primary. [Monitoring](../monitoring.md#alerts) has the alerts.",
        "## libspilo's metrics",
        table(["metric", "meaning"], (row for row in metrics if row[0].startswith("spilo_"))),
        "## Patroni's metrics",
        table(["metric", "meaning"], (row for row in metrics if row[0].startswith("patroni_"))),
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bin", type=Path, help="directory of the binaries")
    parser.add_argument(
        "--check",
        action="store_true",
        help="write nothing; fail if spiloctl.md, rules.md or metrics.md is outdated",
    )
    options = parser.parse_args()

    spiloctl = options.bin / "spiloctl"
    for name, text in {
        "spiloctl.md": spiloctl_page(spiloctl),
        "rules.md": rules_page(spiloctl),
        "metrics.md": metrics_page(),
    }.items():
        path = SOURCE / "libspilo/manual/reference" / name
        if not options.check:
            path.write_text(text, encoding="utf-8")
        elif (present := path.read_text(encoding="utf-8")) != text:
            sys.stdout.writelines(
                difflib.unified_diff(
                    present.splitlines(True), text.splitlines(True), name, "the code"
                )
            )
            sys.exit(f"{name} is outdated; run {COMMAND}")

    if not options.check:
        for program, case in TABLE_TESTS.items():
            subprocess.run(
                [options.bin / program, f"--test-case={case}", "--minimal"],
                env=os.environ | {"SPILO_REWRITE": "1"},
                check=True,
            )


main()
