"""Leader election for any program, without PostgreSQL."""

from __future__ import annotations

import os
import select
import threading
from collections.abc import Callable
from ctypes import byref, c_uint64
from typing import NamedTuple

from . import _c as c
from ._caller import Post
from ._convert import decode, milliseconds
from ._errors import opening_file
from ._library import Handle
from ._service import Service
from ._values import Event, Path


class Hold(NamedTuple):
    """The right to work under the lock."""

    token: int
    # Is set when the lock is given up or lost, or when only a third of the lease is left.
    ended: threading.Event


def _set_when_readable(event: threading.Event, descriptor: int) -> None:
    try:
        poll = select.poll()
        poll.register(descriptor, select.POLLIN)
        poll.poll()
    finally:
        event.set()
        os.close(descriptor)


class Election(Service):
    """One participant of an election. At most one participant holds the lock at a time.

    Waiters get the lock in their order of arrival. hold() tells your work when it must end. A
    process can be frozen just after it has checked the lock, so also send the token to the service
    that you change. The participant takes part from start() until stop(), close() or the end of the
    program. Callbacks come on a thread of the library, and can call any method.
    """

    def __init__(self, store: Path, name: str, participant: str, *, ttl: float = 10) -> None:
        """Prepares the election `name`, and contacts no server yet.

        `store` is a URL, or a YAML file with the store's section. Each participant needs a unique
        name. The lock of a dead holder is free after `ttl` seconds.
        """
        with opening_file():
            handle = c.election_open(store, name, participant, milliseconds(ttl))
        super().__init__(
            handle, c.election_clone, c.election_cancel, c.election_stop, stop_timeout=2
        )
        self._hold: Hold | None = None

    def on_leader(self, callback: Callable[[str | None], object]) -> None:
        """Reports the holder of the lock, and each change. Call it before start()."""
        tell = self._callback(c.OnLeader, lambda leader: callback(decode(leader) or None))
        c.election_on_leader(self._use(), *tell)

    def start(self, on_event: Callable[[Event, int], object] | None = None) -> None:
        """Takes part from now on, and does not wait. `on_event` gets each event and its token."""

        def tell(event: int, token: int) -> None:
            if on_event is not None:
                on_event(Event(event), token)

        c.election_start(self._use(), *self._callback(c.OnEvent, tell))

    def wait_for_lock(self, *, timeout: float | None = None) -> int:
        """Waits until this participant holds the lock, and returns the token."""
        return self._read(c.election_wait_for_lock, timeout=timeout)

    def hold(self, *, timeout: float | None = None) -> Hold:
        """Like wait_for_lock(), but also waits while the lease is at risk.

        If the store answers again in time, the next call gives a new hold with the same token.
        """

        def wait(handle: Handle, _: Post) -> Hold:
            token = c_uint64()
            descriptor = c.election_hold(handle, milliseconds(timeout), byref(token))
            hold = self._hold
            if hold and hold.token == token.value and not hold.ended.is_set():
                os.close(descriptor)  # one thread serves all calls during a hold
                return hold

            hold = Hold(token.value, threading.Event())
            arguments = hold.ended, descriptor
            threading.Thread(target=_set_when_readable, args=arguments, daemon=True).start()
            self._hold = hold
            return hold

        return self._call(wait, changes=False)

    def token(self) -> int | None:
        """The token if this participant holds the lock at this moment. It grows with each grant."""
        return int(c.election_token(self._use())) or None

    def time_left(self) -> float:
        """The seconds within which no other participant can get the lock. 0 without the lock."""
        return int(c.election_time_left(self._use())) / 1000

    def leader(self, *, timeout: float | None = 10) -> str | None:
        """Asks the store for the name of the holder. It needs no start()."""
        return self._read(c.election_leader, timeout=timeout) or None

    def resign(self, *, timeout: float | None = 10) -> None:
        """Gives the lock up, and leaves it to the others for one ttl."""
        self._change(c.election_resign, timeout=timeout)

    def stop(self, *, timeout: float | None = 10) -> None:
        """Gives the lock up and leaves the election for good."""
        self._change(c.election_stop, timeout=timeout)
