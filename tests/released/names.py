#!/usr/bin/python3 -B
"""names.py SOURCE_DIR LIST [OPTION…]: checks that the installed headers still have each released name of LIST.
  If LIST is a directory, each of its files */names.txt is a list.
names.py SOURCE_DIR --print [OPTION…]: prints the list for these headers. Each OPTION is passed to clang++.

The list has the name of a header, and then two kinds of lines for the namespaces, classes and enums in it:
  SCOPE has A; B      names in any order. `=` marks a parameter with a default.
  SCOPE begins A; B   base classes and public data members, or enum values. New ones may only follow them, because an
                      initialiser such as {name, true, false} would change its meaning without an error.
Types are written without their namespaces, because each version of clang prints other ones.
Exit status 77 (skipped): clang++ is not installed.
"""
import json
import re
import shutil
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

Node = dict[str, Any]
FUNCTIONS = {"FunctionDecl", "CXXMethodDecl", "CXXConstructorDecl", "CXXConversionDecl"}
TEMPLATES = {
    "ClassTemplateDecl",
    "FunctionTemplateDecl",
    "TypeAliasTemplateDecl",
    "VarTemplateDecl",
}
PLAIN_NAMES = {"VarDecl", "TypeAliasDecl", "TypedefDecl", "ConceptDecl"}


class Name(NamedTuple):
    header: str
    scope: str
    relation: str  # "has" or "begins"
    text: str


def installed_headers(source: Path) -> dict[str, Path]:
    folders = [source / "libspilo/include", *source.glob("backends/*/include")]
    return dict(
        sorted(
            (str(path.relative_to(folder)), path)
            for folder in folders
            for path in folder.rglob("*.hpp")
        )
    )


def syntax_trees(headers: dict[str, Path], options: list[str]) -> Iterator[Node]:
    """Yields each block `namespace spilo` of the headers."""
    folders = sorted({"-I" + str(path).removesuffix(name) for name, path in headers.items()})
    dump = subprocess.run(
        [
            "clang++",
            "-std=c++20",
            "-w",
            "-fsyntax-only",
            *folders,
            *options,
            "-Xclang",
            "-ast-dump=json",
            "-Xclang",
            "-ast-dump-filter=spilo",
            "-x",
            "c++",
            "-",
        ],
        input="".join(f'#include "{name}"\n' for name in headers),
        stdout=subprocess.PIPE,
        encoding="utf-8",
        check=False,
    )
    if dump.returncode != 0:
        sys.exit("the installed headers do not compile")
    decoder, start = json.JSONDecoder(), dump.stdout.find("{")
    while start >= 0:
        tree, end = decoder.raw_decode(dump.stdout, start)
        if tree["kind"] == "NamespaceDecl" and tree["name"] == "spilo":
            yield tree
        start = dump.stdout.find("{", end)


def short(spelling: str) -> str:
    spelling = re.sub(r"\b(struct|class|enum|typename) |(::)?\b(\w+::)+", "", spelling)
    return re.sub(r" ?([^\w ]) ?", r"\1", spelling)


def signature(function: Node) -> str:
    parameters = [
        short(child["type"]["qualType"]) + ("=" if "init" in child else "")
        for child in function.get("inner", [])
        if child.get("kind") == "ParmVarDecl"
    ]
    whole = function["type"]["qualType"]
    qualifier = "const" if re.search(r"\) const( &+)?( noexcept.*)?( ->.*)?$", whole) else ""
    name = (
        re.sub(r"(?<=\w)<.*", "", function["name"])
        if function["kind"] == "CXXConstructorDecl"
        else function["name"]
    )
    return f"{name}({', '.join(parameters)}){qualifier}"


def public_children(parent: Node) -> Iterator[Node]:
    """Yields the declarations that a user can name. A template or a friend is replaced by what it declares."""
    hidden = parent.get("tagUsed") == "class"
    for child in parent.get("inner", []):
        if child["kind"] == "AccessSpecDecl":
            hidden = child["access"] == "private"
        elif not child.get("isImplicit") and (not hidden or child["kind"] == "FriendDecl"):
            while child["kind"] == "FriendDecl" and "inner" in child or child["kind"] in TEMPLATES:
                child = next(
                    one
                    for one in child["inner"]
                    if one["kind"].endswith("Decl") and "Parm" not in one["kind"]
                )
            if "name" in child and not child.get("explicitlyDeleted"):
                yield child


def explicit_value(node: Node) -> str:
    if node["kind"] == "ConstantExpr":
        return f"={node['value']}"
    return "".join(explicit_value(child) for child in node.get("inner", []))


def names_in(parent: Node, header: str, scope: str) -> Iterator[Name]:
    if parent.get("definitionData", {}).get("isAggregate"):
        yield Name(
            header, scope, "has", "{}"
        )  # a constructor or a private member would forbid {a, b}
    for base in parent.get("bases", []):
        if base["access"] == "public":
            yield Name(header, scope, "begins", ":" + short(base["type"]["qualType"]))
    for child in public_children(parent):
        kind, name = child["kind"], child["name"]
        if kind in FUNCTIONS:
            yield Name(header, scope, "has", signature(child))
        elif kind in PLAIN_NAMES:
            yield Name(header, scope, "has", name)
        elif kind == "FieldDecl":
            yield Name(header, scope, "begins", f"{short(child['type']['qualType'])} {name}")
        elif kind == "EnumConstantDecl":
            yield Name(header, scope, "begins", name + explicit_value(child))
        elif kind == "NamespaceDecl" and name != "detail":
            yield from names_in(child, header, f"{scope}::{name}")
        elif (
            kind == "EnumDecl" or kind == "CXXRecordDecl" and "inner" in child
        ) and "parentDeclContextId" not in child:
            yield Name(header, scope, "has", name)
            yield from names_in(child, header, f"{scope}::{name}")


def present_names(headers: dict[str, Path], options: list[str]) -> list[Name]:
    header_at = {path: name for name, path in headers.items()}
    names = [
        name
        for tree in syntax_trees(headers, options)
        for name in names_in(tree, header_at[Path(tree["loc"]["file"])], "spilo")
    ]
    for header, path in headers.items():
        macros = re.findall(
            r"^#define (SPILO_(?!DETAIL)\w+)", path.read_text(encoding="utf-8"), flags=re.MULTILINE
        )
        names += [Name(header, "#define", "has", macro) for macro in macros]
    return names


def as_list(headers: dict[str, Path], names: list[Name]) -> str:
    lines: dict[str, dict[str, dict[str, None]]] = {header: defaultdict(dict) for header in headers}
    for name in names:
        lines[name.header][f"{name.scope} {name.relation}"][name.text] = None
    return "".join(
        f"{header}\n" + "".join(f" {start} {'; '.join(texts)}\n" for start, texts in scopes.items())
        for header, scopes in lines.items()
    )


def read_list(text: str) -> tuple[list[str], list[Name]]:
    headers: list[str] = []
    names: list[Name] = []
    for line in text.splitlines():
        if line.startswith(" "):
            scope, relation, texts = line[1:].split(" ", 2)
            names += [Name(headers[-1], scope, relation, one) for one in texts.split("; ")]
        else:
            headers.append(line)
    return headers, names


def uses(text: str) -> Iterator[str]:
    """Yields each way to use a name: f(A, B=) can be called as f(A, B) and as f(A)."""
    yield re.sub(r"=(?=[,)])", "", text)
    shorter = re.sub(r"(, |(?<=\()(?!\)))(?:(?!, )[^=])*=\)(const)?$", r")\2", text)
    if shorter != text:
        yield from uses(shorter)


def included_by(header: str, headers: dict[str, Path]) -> set[str]:
    """The header and all that it includes, directly or through others."""
    found, waiting = {header}, [header]
    while waiting:
        direct = set(
            re.findall(
                r'^#include "(.*)"',
                headers[waiting.pop()].read_text(encoding="utf-8"),
                flags=re.MULTILINE,
            )
        )
        waiting += direct - found
        found |= direct
    return found


def sequences(names: list[Name]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = defaultdict(list)
    for name in names:
        if name.relation == "begins":
            found[name.scope].append(name.text)
    return found


def faults(released_list: str, headers: dict[str, Path], present: list[Name]) -> Iterator[str]:
    released_headers, released = read_list(released_list)
    yield from (
        f"the header {header} is gone: keep it, and let it include its successor"
        for header in released_headers
        if header not in headers
    )
    reach = {
        header: included_by(header, headers) for header in released_headers if header in headers
    }
    homes: dict[tuple[str, str], set[str]] = defaultdict(set)
    for name in present:
        for use in uses(name.text):
            homes[name.scope, use].add(name.header)
    for name in released:
        if name.header in reach and not all(
            homes[name.scope, use] & reach[name.header] for use in uses(name.text)
        ):
            yield f"{name.header}: {name.scope} has lost `{name.text}`: keep it beside its successor"
    now = sequences(present)
    for scope, before in sequences(released).items():
        for old, new in zip(before, now[scope]):
            if old != new:
                yield f"{scope} has `{new}` in the place of `{old}`: add members and values only at the end"
                break


def main(source: str, list_file: str, *options: str) -> int:
    if shutil.which("clang++") is None:
        print("skipped: this test needs clang++")
        return 77
    headers = installed_headers(Path(source).resolve())
    present = present_names(headers, list(options))
    if list_file == "--print":
        print(as_list(headers, present), end="")
        return 0
    lists = sorted(Path(list_file).glob("*/names.txt")) or [Path(list_file)]
    found = [
        f"{one.parent.name}: {fault}"
        for one in lists
        for fault in faults(one.read_text(encoding="utf-8"), headers, present)
    ]
    print("\n".join(found) or f"the {len(headers)} installed headers have all released names")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 2 else __doc__)
