"""Compares the package with spilo.h, so that the package cannot fall behind the C interface."""

import ctypes
import logging
import re
import unittest
from pathlib import Path
from typing import Any

import spilo
from spilo import _c, _errors, _library, _structs, _values

TOP = Path(__file__).parents[2]
HEADER = re.sub(r"//.*", "", (TOP / "libspilo/include/spilo/spilo.h").read_text())
SOURCES = "".join(path.read_text() for path in Path(spilo.__file__).parent.glob("*.py"))

# The package binds another function that can do all that these do.
SUPERSEDED = {
    "spilo_agent_open": "spilo_agent_open_as",
    "spilo_agent_from_text": "spilo_agent_from_text_as",
    "spilo_client_switchover": "spilo_client_switchover_with",
    "spilo_client_upgrade": "spilo_client_upgrade_keeping",
    "spilo_client_restart": "spilo_client_restart_with",
    "spilo_client_watch": "spilo_client_watch_into",
}
NUMBERS = {
    "void": None,
    "int": ctypes.c_int,
    "unsigned": ctypes.c_uint,
    "int64_t": ctypes.c_int64,
    "uint64_t": ctypes.c_uint64,
    "size_t": ctypes.c_size_t,
}
FUNCTIONS = re.findall(r"^(?!typedef)(\w[\w *]*?) ?(spilo_\w+)\((.*?)\);", HEADER, re.M | re.S)
CALLBACKS = dict(re.findall(r"typedef void \(\*(spilo_\w+)\)\((.*?)\);", HEADER, re.S))
STRUCTS = dict(re.findall(r"typedef struct (spilo_\w+) \{(.*?)\}", HEADER, re.S))
ENUMS = {
    name: {word: int(number) for word, number in re.findall(r"SPILO_(\w+) = (\d+)", body)}
    for name, body in re.findall(r"enum spilo_(\w+) \{(.*?)\}", HEADER, re.S)
}


def class_name(name: str) -> str:
    return name.removeprefix("spilo_").title().replace("_", "")


def ctype(declaration: str) -> Any:
    """The ctypes type for a declaration such as `const char* name`."""
    base = declaration.replace("const ", "").replace("*", " ").split()[0]
    stars = declaration.count("*")
    result: Any
    if base in CALLBACKS:
        result = ctypes.CFUNCTYPE(None, *parameters(CALLBACKS[base]))
    elif base in STRUCTS:
        result = getattr(_structs, class_name(base))
    elif base in NUMBERS and not (base == "void" and stars):
        result = NUMBERS[base]
    else:
        result, stars = ctypes.c_char_p if base == "char" else ctypes.c_void_p, stars - 1

    for _ in range(stars):
        result = ctypes.POINTER(result)
    return result


def parameters(text: str) -> list[Any]:
    return [] if text == "void" else [ctype(one) for one in text.split(",")]


class HeaderTest(unittest.TestCase):
    def test_the_test_finds_each_function(self) -> None:
        self.assertEqual(
            [name for _, name, _ in FUNCTIONS], re.findall(r"\b(spilo_\w+)\s*\(", HEADER)
        )
        self.assertIn("spilo_election_clone", [name for _, name, _ in FUNCTIONS])

    def test_each_function_is_bound_with_its_types(self) -> None:
        for result, name, text in FUNCTIONS:
            if name in SUPERSEDED:
                continue
            with self.subTest(name):
                function = getattr(_library.LIBRARY, name)
                self.assertEqual(
                    [function.restype, *(function.argtypes or ())],
                    [ctype(result), *parameters(text)],
                    f"declare {name} in libspilo/python/spilo/_c.py as spilo.h has it",
                )

    def test_each_binding_is_used(self) -> None:
        for _, name, _ in FUNCTIONS:
            short = name.removeprefix("spilo_")
            if hasattr(_c, short):
                self.assertTrue(re.search(rf"\bc\.{short}\b", SOURCES), f"no method calls {name}")

    def test_structs_have_all_members(self) -> None:
        self.assertIn("spilo_state", STRUCTS)
        for name, body in STRUCTS.items():
            members = [(one.split()[-1], ctype(one)) for one in body.split(";")[:-1]]
            self.assertEqual(getattr(_structs, class_name(name))._fields_, members, name)

    def test_numbers_have_their_names(self) -> None:
        def named(prefix: str, kind: Any) -> dict[str, int]:
            return {prefix + one.name: one.value for one in kind if one is not kind.UNKNOWN}

        errors = {
            re.sub(r"\B([A-Z])", r"_\1", kind.__name__.removesuffix("Error")).upper(): code
            for code, kind in _errors.BY_CODE.items()
        }
        levels = {f"LOG_{logging.getLevelName(v)}": n for n, v in _values.LOG_LEVELS.items()}
        expected = {
            "code": {"OK": 0, **errors},
            "member_role": named("MEMBER_", spilo.MemberRole),
            "role": named("ROLE_", spilo.Role),
            "server_state": {"SERVER_UNKNOWN": 0, **named("SERVER_", spilo.ServerState)},
            "event": named("EVENT_", spilo.Event),
            "severity": levels,
            "failover_flag": {"ACCEPT_LOSS": _c.ACCEPT_LOSS},
            "reinit_flag": {name: getattr(_c, name) for name in ENUMS["reinit_flag"]},
        }
        self.assertEqual(ENUMS, expected)

    def test_numbers_of_a_later_library_are_safe(self) -> None:
        self.assertIs(spilo.MemberRole(99), spilo.MemberRole.UNKNOWN)
        self.assertTrue(_errors.error_of(99, "new").may_have_changed)

    def test_the_package_has_the_version_of_the_library(self) -> None:
        self.assertEqual(spilo.__version__, spilo.LIBRARY_VERSION, "raise it in _version.py")

    def test_the_page_shows_the_example(self) -> None:
        example = (TOP / "examples/embedding/restart_all.py").read_text()
        self.assertIn(example, (TOP / "libspilo/python/README.md").read_text())
        self.assertLessEqual(example.count("\n"), 15)
