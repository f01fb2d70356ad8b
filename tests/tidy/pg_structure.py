#!/usr/bin/python3 -B
"""pg_structure.py SOURCE_DIR: checks the structure of libspilo/src/pg, as libspilo/README.md describes it."""
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path

METHOD_LIMIT = 115  # PgController::Impl has fewer methods than this

# The folders from the bottom to the top. A file includes only its own folder and the earlier ones.
ORDER = (
    "base datadir server wal settings upstream routers diagnose slots archive copy create site "
    "observe rejoin upgrade tasks"
).split()
FOLDER_OF = {
    "part.hpp": "server",
    "impl.hpp": "tasks",
    "controller.hpp": "tasks",
    "controller.cpp": "tasks",
}

COMMENT_OR_STRING = re.compile(r'"(?:\\.|[^"\\\n])*"|//[^\n]*')
INCLUDE = re.compile(r'^#include "([^"]+)"', re.MULTILINE)


def methods_of_impl(header: str) -> list[str]:
    """Returns the name of each method that the struct declares, and of its constructor."""
    body = (
        COMMENT_OR_STRING.sub("", header)
        .partition("struct PgController::Impl final : Rejoin::Tasks {")[2]
        .partition("\n};")[0]
    )

    # An inline body or an initializer ends a declaration. Template arguments can have parentheses.
    for nested, replacement in ((r"\{[^{}]*\}", ";"), (r"<[^<>;]*>", "")):
        while re.search(nested, body):
            body = re.sub(nested, replacement, body)

    return [
        found[1]
        for declaration in body.split(";")
        if (found := re.match(r"[^=(]*?(\w+)\(", declaration))
    ]


def large_impl(top: Path) -> Iterator[str]:
    count = len(methods_of_impl((top / "impl.hpp").read_text()))
    if count == 0:
        yield f"impl.hpp: PgController::Impl was not found: adapt {__file__}"
    if count >= METHOD_LIMIT:
        yield f"impl.hpp: PgController::Impl has {count} methods, but must have fewer than {METHOD_LIMIT}: move a job into a class with its own state"


def included_files(file: Path, top: Path) -> Iterator[Path]:
    """Returns the files of src/pg that `file` includes."""
    for name in INCLUDE.findall(file.read_text()):
        places = (Path(os.path.normpath(root / name)) for root in (file.parent, top, top.parent))
        found = next((place for place in places if place.exists()), None)
        if found and top in found.parents:
            yield found.relative_to(top)


def folder_of(file: Path) -> str:
    return FOLDER_OF.get(file.parts[0], file.parts[0])


def wrong_includes(top: Path) -> Iterator[str]:
    for path in sorted(top.rglob("*.?pp")):
        file = path.relative_to(top)
        if folder_of(file) not in ORDER:
            yield f"{file}: give its folder a place in {__file__} and in libspilo/README.md"
            continue
        above = ORDER[ORDER.index(folder_of(file)) + 1 :]
        for included in included_files(path, top):
            if folder_of(included) in above:
                yield f"{file}: may not include {included}, whose folder is above its own"


def wrong_drawing(top: Path) -> Iterator[str]:
    section = (top.parents[1] / "README.md").read_text().partition("### Inside `pg`")[2]
    drawn = re.findall(r"^  (\w+)/ ", section.partition("\n#")[0], re.MULTILINE)
    if drawn != ORDER[::-1]:
        yield f"libspilo/README.md must draw these folders: {' '.join(ORDER[::-1])}"


def main() -> int:
    top = Path(sys.argv[1]).resolve() / "libspilo/src/pg"
    problems = [*large_impl(top), *wrong_includes(top), *wrong_drawing(top)]
    for problem in problems:
        print(f"src/pg: {problem}")
    return 1 if problems else 0


sys.exit(main())
