"""A member of a cluster inside a Python program."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from . import _c as c
from ._caller import Caller
from ._convert import as_json, decode, milliseconds, text_list
from ._errors import InvalidArgumentError, opening_file
from ._library import Handle
from ._service import Service
from ._values import LOG_LEVELS, Path, Role, Status


class Agent(Service):
    """Does what `spilod` does: it runs one PostgreSQL server, its guard and the REST interface.

    Make one with from_file() or from_text(). It runs from start() until stop(), close() or the end
    of the program. The process must not change its environment or its user meanwhile.
    Callbacks come on threads of the library, and can call any method.
    """

    def __init__(self, handle: Handle) -> None:
        if not isinstance(handle, Handle):
            raise TypeError("make an Agent with Agent.from_file(path) or Agent.from_text(text)")
        super().__init__(handle, c.agent_clone, c.agent_cancel, c.agent_stop, stop_timeout=None)

    @classmethod
    def from_file(cls, path: Path, *, user: str | None = None, keep: Sequence[str] = ()) -> "Agent":
        """Reads a node's file or directory, and the variables PATRONI_* and SPILO_*.

        A process of root names the `user` that runs PostgreSQL. That user's programs inherit few
        variables, such as PATH and PG*. `keep` names further ones, such as "WALG_*".
        """
        with opening_file():
            return cls(c.agent_open_as(path, user, text_list(keep)))

    @classmethod
    def from_text(
        cls, configuration: str, *, user: str | None = None, keep: Sequence[str] = ()
    ) -> "Agent":
        """Takes the content of a node's file as YAML or JSON, and ignores those variables."""
        return cls(c.agent_from_text_as(configuration, user, text_list(keep)))

    def on_log(self, callback: Callable[[int, str], object]) -> None:
        """Sends the log to the callback instead of standard error. Call it before start().

        The callback gets a level of the module `logging` and one line, so `logger.log` fits.
        """

        def tell(severity: int, message: bytes) -> None:
            callback(LOG_LEVELS.get(severity, logging.WARNING), decode(message))

        c.agent_on_log(self._use(), *self._callback(c.OnLog, tell))

    def before_demotion(self, callback: Callable[[str], object], patience: float = 5) -> None:
        """Calls back with the reason before this leader stops its server on purpose.

        The agent waits for the callback for `patience` seconds, at most 60. The callback never
        delays fencing. Call this method before start().
        """
        tell = self._callback(c.OnDemotion, lambda reason: callback(decode(reason)))
        c.agent_before_demotion(self._use(), *tell, milliseconds(patience))

    def start(
        self,
        on_role: Callable[[Role, Role], object] | None = None,
        *,
        timeout: float | None = None,
    ) -> None:
        """Starts the node, and waits until the store has answered. After a timeout it keeps trying.

        `on_role` gets the old and the new role at each change.
        """

        def tell(old: int, new: int) -> None:
            if on_role is not None:
                on_role(Role(old), Role(new))

        self._change(c.agent_start, *self._callback(c.OnRole, tell), timeout=timeout)

    def role(self) -> Role:
        """The latest role. It does not wait."""
        return Role(c.agent_role(self._use()))

    def status(self) -> Status:
        """The latest status of the server, the store and the node. It does not wait."""
        return c.agent_status(self._use())

    def may_write(self) -> bool:
        """True if the server is a running primary, and all other members get False.

        It does not wait. No callback tells when the answer changes, so ask before each action.
        """
        return bool(c.agent_may_write(self._use()))

    def token(self) -> int | None:
        """The fencing token while the server is a running primary. A later leader's is higher."""
        return int(c.agent_token(self._use())) or None

    def wait_for(self, role: Role, *, timeout: float | None = None) -> None:
        """Waits until the node has this role."""
        if not isinstance(role, Role) or role is Role.UNKNOWN:
            raise InvalidArgumentError(f"a node never has the role {role!r}; give a spilo.Role")
        self._read(c.agent_wait_for, role.value, timeout=timeout)

    def wait(self, *, timeout: float | None = None) -> None:
        """Waits until the agent has ended. Raises the reason, unless it was told to end."""
        self._read(c.agent_wait, timeout=timeout)

    def reload(self, configuration: str | None = None, *, timeout: float | None = 30) -> None:
        """Applies a new text, or else the agent's file or text again. A mistake changes nothing."""
        if configuration is None:
            self._change(c.agent_reload, timeout=timeout)
        else:
            self._change(c.agent_reload_text, configuration, timeout=timeout)

    def set_tags(self, tags: Mapping[str, Any], *, timeout: float | None = 30) -> None:
        """Overrides tags of the configuration, and waits until the store has them.

        The value None removes a tag. `tags` replaces those of the last call, so {} restores the
        configured ones. They survive a reload, but no restart: set them again before start().
        """
        self._change(c.agent_set_tags, as_json(tags), timeout=timeout)

    def stop(self, *, timeout: float | None = None) -> None:
        """Hands the lock over, stops PostgreSQL unless the cluster is paused, and ends the agent."""
        self._change(c.agent_stop, timeout=timeout)

    def detach(self, *, timeout: float | None = 30) -> None:
        """Ends the agent, and leaves PostgreSQL, its guard and the lock to the next agent.

        Start that agent at once: the guard kills a primary at the end of its lease. After a
        timeout nothing has changed, and this agent runs on.
        """
        Caller._change(self, c.agent_detach, timeout=timeout)
