#!/usr/bin/python3 -B
"""each_source.py SOURCE_DIR BUILD_DIR: checks that each source file of the products compiles by itself.

The presets of tests/run.sh join the files of a target, so a file can use a name that only another file declares. A user's plain
CMake build then fails. To save time, this check precompiles the external headers that BUILD_DIR precompiles. So it does not find a
missing include of one of these headers.
"""
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from build_options import options

source, build = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve()
compiler = ["clang++", "-std=c++20", "-w", *options(build)]
precompiled = build / "each_source.pch"


def compiles(path: Path) -> bool:
    return subprocess.run([*compiler, "-fsyntax-only", "-include-pch", precompiled, path], check=False).returncode == 0


header = build / "CMakeFiles/spilo_precompiled_product.dir/cmake_pch.hxx"
subprocess.run([*compiler, "-fpch-instantiate-templates", "-x", "c++-header", header, "-o", precompiled], check=True)
files = [path for folder in ("backends", "cli", "examples", "libspilo") for path in sorted((source / folder).rglob("*.cpp"))]
with ThreadPoolExecutor(2) as pool:
    passed = sum(pool.map(compiles, files))
precompiled.unlink()
print(f"each source: {passed} of {len(files)} files compile by themselves")
sys.exit(passed != len(files))
