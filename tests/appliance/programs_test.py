#!/usr/bin/env python3
"""programs_test.py SOURCE_DIR IMAGE_DIR: fails if the image lacks a program that the agent or the appliance runs.

A program counts as run if its name is the first word of a command in the sources, or any word of a string that has the syntax of a shell script.
"""
import re
import subprocess
import sys
from pathlib import Path

STRINGS = re.compile(
    r"""//[^\n]*|'(?:\\.|[^'\\\n])'|((?:(?:R"\(.*?\)"|"(?:\\.|[^"\\\n])*")\s*)+)""", re.S
)
STRING = re.compile(r'R"\((.*?)\)"|"((?:\\.|[^"\\\n])*)"', re.S)
SHELL_SYNTAX = re.compile(r'\$[({]|"\$\w|&&|\]\s*\|\||\|\| (exit|rm)|/dev/null')
FIRST_WORD = re.compile(
    r'(?:Command \w+\(|(?<!space\.)\bpath\(|_path\(|Words \w+\{|(?:run|start_\w+)\(\{)"(?:/bin/)?([\w-]+)"'
)
# Words of scripts count only if they are programs of these packages, because the scripts also have words such as `file`.
TOOLS = [
    "bash",
    "coreutils",
    "diffutils",
    "findutils",
    "grep",
    "gzip",
    "mawk",
    "procps",
    "sed",
    "tar",
    "util-linux",
]


def words_of(source: str) -> set[str]:
    """Returns the words of the shell scripts in C++ source."""
    words: set[str] = set()
    for adjacent in STRINGS.findall(source):
        text = "".join(
            raw or plain.replace('\\"', '"').replace("\\n", " ")
            for raw, plain in STRING.findall(adjacent)
        )
        if SHELL_SYNTAX.search(text):
            words.update(re.split(r"[\s;|&()'\"`]+", text))
    return words


def main(top: Path, image: Path) -> int:
    files = subprocess.run(
        ["dpkg-query", "-L", *TOOLS], capture_output=True, text=True, check=False
    ).stdout
    tools = {"awk", *re.findall(r"/s?bin/([\w-]+)$", files, re.M)}
    programs = (
        tools
        | {"sh", "pgbackrest"}
        | {path.name for path in Path("/usr/lib/postgresql").glob("*/bin/*")}
    )
    shell_has = {"echo", "printf", "pwd"}
    users: dict[str, Path] = {}
    products = ["spilod", "appliance", "common", "backup/engine"]
    for directory in ["libspilo/src", *(f"examples/{name}" for name in products)]:
        for path in sorted((top / directory).rglob("*.[ch]pp")):
            source = path.read_text(encoding="utf-8")
            for name in (
                words_of(source) & tools | set(FIRST_WORD.findall(source)) & programs
            ) - shell_has:
                users[name] = path.relative_to(top)
    print("programs that are run:", *sorted(users))
    if not {"sh", "sync", "initdb", "pgbackrest"} <= users.keys():
        print("failed: this test no longer finds the commands in the sources")
        return 1
    missing = [name for name in sorted(users) if not (image / "usr/bin" / name).exists()]
    for name in missing:
        print(f"failed: the image lacks {name}, which {users[name]} runs; add it in image_root.sh")
    return 1 if missing else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), Path(sys.argv[2])))
