#!/usr/bin/python3 -B
"""each_source.py SOURCE_DIR BUILD_DIR: checks that each source file of the products compiles by itself.

Our own builds join the files of a target, so a file can use a name that only another file declares. The build of a project that includes
this one then fails. To save time, this check precompiles the external headers that BUILD_DIR precompiles. So it does not find a missing
include of one of these headers. It also precompiles our own headers for groups of files, but only those that each file of a group includes.
"""
import functools
import os
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from build_options import options

source, build = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve()
compiler = ["clang++-22", "-std=c++23", "-w", *options(build)]
directories = [Path(option[2:]) for option in compiler if option.startswith("-I")]


@functools.cache
def headers_of(path: Path) -> frozenset[Path]:
    """Our headers that this file includes, directly or through others."""
    found: set[Path] = set()
    for name in re.findall(r'^#include "(.*)"', path.read_text(), re.M):
        header = next(
            (
                (directory / name).resolve()
                for directory in [path.parent, *directories]
                if (directory / name).exists()
            ),
            None,
        )
        if header:
            found |= {header, *headers_of(header)}
    return frozenset(found)


def shared_headers(group: list[Path]) -> frozenset[Path]:
    return frozenset.intersection(*map(headers_of, group))


def best_group(files: list[Path]) -> list[Path]:
    """Of the groups of files that include one header, returns the group whose precompiled headers save the most work."""
    groups = [
        [path for path in files if header in headers_of(path)]
        for header in sorted(frozenset().union(*map(headers_of, files)))
    ]
    # The square prefers a small group with many shared headers to a large group with few.
    return max(
        (group for group in groups if len(group) > 3),
        key=lambda group: len(group) * len(shared_headers(group)) ** 2,
        default=files,
    )


def precompile(header: Path, output: Path, *more: str | Path) -> None:
    subprocess.run(
        [*compiler, *more, "-fpch-instantiate-templates", "-x", "c++-header", header, "-o", output],
        check=True,
    )


def compiles(path: Path, precompiled: Path) -> bool:
    return (
        subprocess.run(
            [*compiler, "-fsyntax-only", "-include-pch", precompiled, path], check=False
        ).returncode
        == 0
    )


left = [
    path
    for folder in ("backends", "cli", "examples", "libspilo")
    for path in sorted((source / folder).rglob("*.cpp"))
]
count, passed = len(left), 0
with tempfile.TemporaryDirectory() as work, ThreadPoolExecutor(os.cpu_count()) as pool:
    external, shared, listing = (
        Path(work, "external.pch"),
        Path(work, "shared.pch"),
        Path(work, "shared.hpp"),
    )
    precompile(build / "CMakeFiles/spilo_precompiled_product.dir/cmake_pch.hxx", external)
    while left:
        chosen = best_group(left)
        listing.write_text(
            "".join(f'#include "{header}"\n' for header in sorted(shared_headers(chosen)))
        )
        precompile(listing, shared, "-include-pch", external)
        passed += sum(pool.map(functools.partial(compiles, precompiled=shared), chosen))
        left = [path for path in left if path not in chosen]
print(f"each source: {passed} of {count} files compile by themselves")
sys.exit(passed != count)
