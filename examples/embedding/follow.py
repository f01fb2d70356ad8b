#!/usr/bin/python3
"""follow.py NODE_FILE: prints the leader's address whenever it changes. Each line of the input asks for a switchover to the member that it names."""
import ctypes
import os
import sys
from ctypes import POINTER, byref, c_char_p, c_int, c_int64, c_void_p
from typing import Any

spilo = ctypes.CDLL("libspilo.so.1")


# The library allocates each struct, so a program can declare only the first members.
class Member(ctypes.Structure):
    _fields_ = [("name", c_char_p), ("host", c_char_p), ("port", c_int)]


class State(ctypes.Structure):
    _fields_ = [("leader", POINTER(Member))]


class SpiloError(Exception):
    pass


def take(text: c_char_p) -> str:
    """Copies a text that the library has given to us, and frees it."""
    copy = (text.value or b"").decode(errors="replace")
    spilo.spilo_free(text)
    return copy


def call(function: Any, *arguments: object) -> None:
    error = c_char_p()
    if function(*arguments, byref(error)) != 0:
        raise SpiloError(take(error))


shown = ""


def show(_context: int, _code: int, state: Any, error: bytes | None) -> None:
    """Runs on a thread of the library, after each change of the cluster."""
    global shown
    if not state:
        line = f"unknown: {(error or b'').decode(errors='replace')}"
    elif state.contents.leader:
        leader = state.contents.leader.contents
        line = f"{leader.name.decode()} leads at {leader.host.decode()}:{leader.port}"
    else:
        line = "no leader"
    if line != shown:
        print(line, flush=True)
    shown = line


def follow(file: str) -> None:
    client, watch = c_void_p(), c_void_p()
    on_change = ctypes.CFUNCTYPE(None, c_void_p, c_int, POINTER(State), c_char_p)(show)  # must live until the watch is closed
    try:
        call(spilo.spilo_client_from_file, os.fsencode(file), None, byref(client))
        call(spilo.spilo_client_watch, client, on_change, None, byref(watch))
        for line in sys.stdin:
            call(spilo.spilo_client_switchover, client, None, line.strip().encode(), None, None, c_int64(60_000), None)
    finally:
        spilo.spilo_watch_close(watch)
        spilo.spilo_client_close(client)


if __name__ == "__main__":
    try:
        follow(sys.argv[1] if len(sys.argv) > 1 else "")
    except SpiloError as failure:
        sys.exit(str(failure))
