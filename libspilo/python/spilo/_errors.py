"""An exception for each failure that the C interface reports."""

import contextlib
import sys
from collections.abc import Iterator
from errno import ENOENT


class Error(Exception):
    """A call has failed. The message names the cause, and the cure if it is known."""

    may_have_changed = False
    """The call may have made its change, or a part of it. Read the state before you try again."""

    reason = "ambiguous"
    """The cause, for programs, such as "already_leader". manual/reference/errors.md has all."""


class NotFoundError(Error):
    """The file, cluster or member does not exist."""

    reason = "not_found"


class ConflictError(Error):
    """The state of the cluster does not allow the call."""

    reason = "conflict"


class SessionLostError(Error):
    """The lease has expired, and the lock with it."""

    reason = "session_lost"


class UnavailableError(Error):
    """A server could not be reached. Try again later."""

    reason = "unavailable"


class AmbiguousError(Error):
    """The call has sent a change, and was cancelled or got no answer. The change may still come."""

    may_have_changed = True
    reason = "ambiguous"


class TimedOutError(Error, TimeoutError):
    """The timeout has passed."""

    reason = "timed_out"


class CancelledError(Error):
    """The object was cancelled, stopped or closed before the call changed anything."""

    reason = "cancelled"


class DeniedError(Error):
    """Authentication or authorisation has failed."""

    reason = "denied"


class ProtocolError(Error):
    """A server's answer cannot be understood."""

    reason = "protocol"


class InvalidArgumentError(Error, ValueError):
    """The call or the configuration is wrong."""

    reason = "invalid_argument"


class MissingFileError(NotFoundError, InvalidArgumentError, FileNotFoundError):
    """The configuration file does not exist."""

    errno = ENOENT


class UnsupportedError(Error):
    """The store cannot do that."""

    reason = "unsupported"


class CommandFailedError(Error):
    """The work has begun and has failed."""

    may_have_changed = True
    reason = "command_failed"


BY_CODE: dict[int, type[Error]] = {
    1: NotFoundError,
    2: ConflictError,
    3: SessionLostError,
    4: UnavailableError,
    5: AmbiguousError,
    6: TimedOutError,
    7: CancelledError,
    8: DeniedError,
    9: ProtocolError,
    10: InvalidArgumentError,
    11: UnsupportedError,
    12: CommandFailedError,
}


def error_of(code: int, message: str, reason: str = "") -> Error:
    error = BY_CODE.get(code, Error)(message)
    error.reason = reason or error.reason
    if code not in BY_CODE:  # a later library can have further codes
        error.may_have_changed = True
    return error


@contextlib.contextmanager
def opening_file() -> Iterator[None]:
    """Surrounds a call that contacts no server, so that only a file can be missing."""
    try:
        yield
    except NotFoundError as error:
        raise MissingFileError(*error.args) from None


def may_have_changed(exception: BaseException) -> bool:
    """False if the call that this exception has ended is known to have changed nothing.

    This also works for an exception that has interrupted a call, such as KeyboardInterrupt.
    """
    return bool(getattr(exception, "may_have_changed", True))


def note_outcome(interruption: BaseException, changed: bool) -> None:
    """Makes an exception that has interrupted a call tell what became of that call."""
    # The exception can come from a further call, which a callback or a signal handler has made.
    changed = changed or getattr(interruption, "may_have_changed", False)
    vars(interruption)["may_have_changed"] = changed
    if sys.version_info < (3, 11):  # its exceptions have no notes
        return
    interruption.add_note(
        "spilo: the interrupted call may have made its change; read the state before you try again"
        if changed
        else "spilo: the interrupted call has changed nothing"
    )
