"""Reads compiler options from a build directory."""
import json
import shlex
from pathlib import Path


def options(build: Path) -> list[str]:
    """The include directories and definitions of all targets."""
    found: dict[tuple[str, ...], None] = {}
    for entry in json.loads((build / "compile_commands.json").read_text()):
        words = shlex.split(entry["command"])
        for word, following in zip(words, words[1:]):
            if word.startswith(("-I", "-D")):
                found[(word,)] = None
            elif word == "-isystem":
                found[(word, following)] = None
    return [word for option in found for word in option]
