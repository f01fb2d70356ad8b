#!/usr/bin/python3 -B
"""ha_structure.py SOURCE_DIR [--owners]: checks the structure of libspilo/src/ha, as libspilo/README.md describes it.

--owners prints which folder writes which fields.
"""
import re
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

# A folder uses only the folders before it. "" is src/ha itself.
FOLDERS = [
    "base",
    "store",
    "site",
    "server",
    "lease",
    "data",
    "writers",
    "act",
    "sync",
    "duties",
    "rules",
    "",
]
# The machine's interface, which each folder may use.
INTERFACE = {f"{name}.hpp" for name in "effect event facts machine outcome task times".split()}
LONGEST_FUNCTION = 80
LONG_CONDITION = 5  # terms
MOST_LONG_CONDITIONS = 20
LONGEST_LINE = 100
# What only one place may do: the pattern, and its file.
SINGLE_PLACES = {
    "declares a restore": (r"\brestored_at = (?![^;]*TimePoint\{\})", "store/continuity.cpp"),
    "builds the request for the lock": (r"\bAcquireLock(?: \w+)?[{(;]", "act/grant.cpp"),
    "builds the release of the lock": (r"\bReleaseLock(?: \w+)?[{(;]", "act/release.cpp"),
}

FUNCTION = re.compile(
    r"^(?!namespace|struct|class|enum|const std::array|constexpr std::array)[A-Za-z][^;{}(]*?(\w+)\([^;{}]*\{\n.*?^\}",
    re.MULTILINE | re.DOTALL,
)
Sources = dict[str, str]  # the code of each file, without comments and strings


def code_of(text: str) -> str:
    return re.sub(
        r'"(?:\\.|[^"\\\n])*"|//[^\n]*',
        lambda found: "" if found[0].startswith("//") else '""',
        text,
    )


def folder_of(file: str) -> str:
    return file.rpartition("/")[0]


def place(file: str, code: str, offset: int) -> str:
    return f"{file}:{code.count(chr(10), 0, offset) + 1}"


def writers_of_fields(sources: Sources) -> dict[str, set[str]]:
    """Code reads through the const names `f` and `mem`, so each use of a `facts` or `memory` that is not const counts as a write."""
    writers: dict[str, set[str]] = defaultdict(set)
    for file, code in sources.items():
        for state in ("memory", "facts"):
            writable = code
            for function in FUNCTION.finditer(code):
                if re.search(rf"const \w+& {state}\b", function[0]):
                    writable = writable.replace(function[0], "")
            # The top folder notes in the facts that an effect has begun or ended.
            if state == "memory" or folder_of(file):
                for field in re.findall(rf"\b{state}_?\.(\w+)\b(?!\()", writable):
                    writers[field].add(folder_of(file))
    return writers


def shared_fields(sources: Sources) -> Iterator[str]:
    for field, folders in sorted(writers_of_fields(sources).items()):
        if len(folders) > 1:
            yield f"`{field}` is written in {' and '.join(sorted(one + '/' for one in folders))}: call a function of its owner"
    for file, code in sources.items():
        for found in re.finditer(
            r"(?<!const )\b(?!Cluster)\w*(?:Memory|Facts)[&*] (?!memory\b|facts\b)\w+|(?<!const )auto& \w+ = (?:\w+\.)?(?:memory|facts);",
            code,
        ):
            yield f"{place(file, code, found.start())}: name writable state `memory` or `facts`, so that its writers can be found"


def upward_uses(sources: Sources) -> Iterator[str]:
    """The files are compiled as one unit, where a call needs no include. So check both."""
    lowest: dict[str, int] = {}
    for file, code in sources.items():
        if not file.endswith(".hpp") or file in INTERFACE:
            continue
        for name in re.findall(r"^[A-Za-z][^;{}(]*?(\w+)\(", code, re.MULTILINE):
            lowest[name] = min(lowest.get(name, len(FOLDERS)), FOLDERS.index(folder_of(file)))
    for file, code in sources.items():
        own = FOLDERS.index(folder_of(file))
        for found in re.finditer(r"(?<![\w.>:])(?:(\w+)::)?(\w+)\(", code):
            space, name = found.groups()
            if space:
                used = FOLDERS.index(space) if space in FOLDERS else own
            elif lowest.get(name, own) <= own:
                continue
            else:
                used = own if re.search(rf"\b(auto|void|bool) {name}\b", code) else lowest[name]
            if used > own and file.endswith(".cpp"):
                yield f"{place(file, code, found.start())}: {name}() belongs to the higher folder {FOLDERS[used]}/"


def wrong_includes(texts: Sources) -> Iterator[str]:
    for file, text in texts.items():
        for folder, header in re.findall(
            r'^#include "(?!spilo/|core/|model/|ha/)(\w+)/(\w+)\.hpp"', text, re.MULTILINE
        ):
            if FOLDERS.index(folder) > FOLDERS.index(folder_of(file)) or (
                header == "parts" and folder != folder_of(file)
            ):
                yield f"{file}: it may not include {folder}/{header}.hpp"


def repeated_places(sources: Sources) -> Iterator[str]:
    for job, (pattern, owner) in SINGLE_PLACES.items():
        places = [
            place(file, code, found.start())
            for file, code in sources.items()
            for found in re.finditer(pattern, code)
        ]
        if len(places) != 1 or not places[0].startswith(owner):
            yield f"exactly one place, in {owner}, {job}; found: {', '.join(places) or 'none'}"


def long_code(sources: Sources, texts: Sources) -> Iterator[str]:
    conditions = []
    for file, code in sources.items():
        for function in FUNCTION.finditer(code):
            if function[0].count("\n") >= LONGEST_FUNCTION:
                yield f"{place(file, code, function.start())}: {function[1]}() has more than {LONGEST_FUNCTION} lines: name its steps"
        for statement in re.finditer(r"\S[^;{}]*", re.sub(r"(?<=\w)\{\}", "()", code)):
            if len(re.findall(r"\s(?:&&|\|\|)\s", statement[0])) + 1 >= LONG_CONDITION:
                conditions.append(place(file, code, statement.end()))
        for number, line in enumerate(texts[file].splitlines(), 1):
            if len(line) > LONGEST_LINE:
                yield f"{file}:{number}: more than {LONGEST_LINE} characters"
    if len(conditions) > MOST_LONG_CONDITIONS:
        yield f"more than {MOST_LONG_CONDITIONS} conditions have {LONG_CONDITION} terms or more; name the missing concept: {' '.join(conditions)}"


def main() -> int:
    top = Path(sys.argv[1]) / "libspilo/src/ha"
    texts = {str(path.relative_to(top)): path.read_text() for path in sorted(top.rglob("*.?pp"))}
    if unknown := {folder_of(file) for file in texts} - set(FOLDERS):
        print(f"src/ha: add {', '.join(sorted(unknown))} to FOLDERS in {__file__}")
        return 1
    sources = {file: code_of(text) for file, text in texts.items()}
    if "--owners" in sys.argv:
        writers = writers_of_fields(sources)
        for folder in FOLDERS[:-1]:
            print(
                f"{folder}:",
                *sorted(field for field, folders in writers.items() if folder in folders),
            )
    problems = [
        *shared_fields(sources),
        *upward_uses(sources),
        *wrong_includes(texts),
        *repeated_places(sources),
        *long_code(sources, texts),
    ]
    for problem in problems:
        print(f"src/ha: {problem}")
    return 1 if problems else 0


sys.exit(main())
