#!/usr/bin/python3 -B
"""links.py PAGE…: checks that each relative link in these pages leads to a file, and to a heading of that file."""
import re
import sys
from pathlib import Path


def prose(page: Path) -> str:
    return re.sub(
        r"^```.*?^```", "", page.read_text(encoding="utf-8"), flags=re.MULTILINE | re.DOTALL
    )


def anchors(page: Path) -> set[str]:
    headings = re.findall(r"^#+ (.*)$", prose(page), flags=re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def is_broken(page: Path, link: str) -> bool:
    path, _, anchor = link.partition("#")
    target = page.parent / path if path else page
    return not target.exists() or (anchor != "" and anchor not in anchors(target))


broken = [
    f"{page}: {link}"
    for page in map(Path, sys.argv[1:])
    for link in re.findall(r"\]\(([^):\s]+)\)", prose(page))
    if is_broken(page, link)
]
if broken:
    print("these links lead to no file, or to no heading:", *broken, "", sep="\n")
sys.exit(bool(broken))
