#!/usr/bin/python3 -B
"""merge_yaml.py FILE: adds the keys on standard input to the file, as a reader of the manual does with an editor."""
import sys
from pathlib import Path

import yaml  # type: ignore[import]


def merged(old: object, new: object) -> object:
    if isinstance(old, dict) and isinstance(new, dict):
        return old | {key: merged(old.get(key), value) for key, value in new.items()}
    return new


file = Path(sys.argv[1])
file.write_text(yaml.safe_dump(merged(yaml.safe_load(file.read_text()), yaml.safe_load(sys.stdin))))
