#!/usr/bin/python3 -B
"""clang_tidy.py SOURCE_DIR BUILD_DIR: clang-tidy checks all C++ files, with the checks of .clang-tidy.

Nearly every file includes the standard library, Asio or doctest, and clang-tidy would spend most of its time on them. So it reads
three joined files: one of all products, one of tests/node and one of all other tests. tests/node is apart because it uses
spilo::Node, and several other tests have a class of that name. Include directories and definitions come from BUILD_DIR.
"""
import re
import subprocess
import sys
from pathlib import Path

from build_options import options

source, build = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve()


def joined(files: list[Path]) -> str:
    """Returns the text of a source file that includes all these files.

    Programs and tests define names outside of any namespace, such as main. To keep these names apart, such a file is included inside
    a namespace of its own, after all headers that it needs.
    """
    headers: dict[str, None] = {}
    apart, rest = [], []
    for number, path in enumerate(files):
        text = path.read_text()
        if re.search(r"^namespace \w+(::\w+)* {", text, re.M):
            rest.append(f'#include "{path}"')
            continue
        for name in re.findall(r'^#include ([<"].*[>"])', text, re.M):
            beside = path.parent / name[1:-1]
            headers[
                f'#include "{beside}"' if name[0] == '"' and beside.exists() else f"#include {name}"
            ] = None
        apart.append(f'namespace file_{number} {{\n#include "{path}"\n}}')
    return "\n".join([*headers, *apart, *rest, ""])


files = [
    path
    for folder in ("backends", "cli", "examples", "libspilo", "tests")
    for path in sorted((source / folder).rglob("*.cpp"))
]
# Leave out the code of doctest, and the small programs that tests/packaging builds against an installed libspilo.
files = [
    path
    for path in files
    if path.name != "doctest_main.cpp" and source / "tests/packaging" not in path.parents
]
groups: dict[str, list[Path]] = {"products": [], "node_tests": [], "tests": []}
for path in files:
    groups[
        "node_tests"
        if source / "tests/node" in path.parents
        else "tests"
        if source / "tests" in path.parents
        else "products"
    ].append(path)
runs = []
for name, group in groups.items():
    unit = build / f"tidy_{name}.cpp"
    unit.write_text(joined(group))
    command = [
        "clang-tidy-22",
        "--quiet",
        f"--config-file={source}/.clang-tidy",
        str(unit),
        "--",
        "-std=c++23",
        "-w",
        *options(build),
    ]
    runs.append(
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    )
output = "".join(run.communicate()[0] for run in runs)
failed = any(run.returncode != 0 for run in runs)
if failed:
    print(output)
if "error: redefinition of" in output:
    print(
        "clang-tidy reads all files as one. Two of them define the same function: share it, or rename one of them."
    )
print("clang-tidy:", "see above" if failed else f"{len(files)} files have no faults that it knows")
sys.exit(failed)
