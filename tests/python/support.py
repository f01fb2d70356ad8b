"""What the tests of the Python package share."""

import contextlib
import os
import pprint
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from collections.abc import Callable
from types import FrameType
from typing import TypeVar

T = TypeVar("T")

PATIENCE = 180  # seconds; enough for the slowest machine


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        if time.monotonic() > deadline:
            raise AssertionError("the condition was not reached in time")
        time.sleep(0.02)


def ctrl_c() -> None:
    os.kill(os.getpid(), signal.SIGINT)


def waits_in(function: str, thread: threading.Thread = threading.main_thread()) -> bool:
    """True if the thread is in a Python function of this name."""
    frame: FrameType | None = sys._current_frames().get(thread.ident or 0)
    while frame is not None and frame.f_code.co_name != function:
        frame = frame.f_back
    return frame is not None


def run_python(script: str, *arguments: str) -> "subprocess.CompletedProcess[str]":
    command = [sys.executable, "-c", script, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE)


def texts_of(value: object) -> list[str]:
    """Converts a value in each way in which a script prints or logs it."""
    return [str(value), repr(value), f"{value}", pprint.pformat(value, width=1)]


class Case(unittest.TestCase):
    def setUp(self) -> None:
        # A shell starts background jobs with SIGINT ignored, and Python then keeps ignoring it.
        signal.signal(signal.SIGINT, signal.default_int_handler)
        # The library closes the files of a watch in the background.
        self.directory = tempfile.mkdtemp()
        self.addCleanup(shutil.rmtree, self.directory, ignore_errors=True)
        self.sqlite = f"sqlite://{self.directory}/store.db"

    def enterContext(self, cm: "contextlib.AbstractContextManager[T]") -> T:
        """unittest has this method only since Python 3.11."""
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        return stack.enter_context(cm)

    def when(self, condition: Callable[[], object], action: Callable[[], object]) -> None:
        """Does the action on another thread, as soon as the condition holds."""

        def act() -> None:
            until(condition)
            action()

        thread = threading.Thread(target=act)
        thread.start()
        self.addCleanup(thread.join)

    def silent_store(self) -> tuple[str, Callable[[], object]]:
        """Gives the URL of a server that never answers, and a function that waits for a request."""
        server = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        server.settimeout(PATIENCE)

        def asked() -> bool:
            return bool(self.enterContext(server.accept()[0]).recv(1))

        return f"etcd3://127.0.0.1:{server.getsockname()[1]}", asked
