"""Loads libspilo.so.1, and turns its functions into ones that return a value or raise an Error."""

from __future__ import annotations

import ctypes
import os
import weakref
from collections.abc import Callable
from ctypes import POINTER, byref, c_char_p, c_void_p
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from ._convert import decode, encode
from ._errors import error_of
from ._version import VERSION

T = TypeVar("T")


def _load() -> tuple[ctypes.CDLL, str]:
    cure = f"install libspilo1 {VERSION} or later, or add its directory to LD_LIBRARY_PATH"
    try:
        library = ctypes.CDLL("libspilo.so.1")
    except OSError as error:
        raise ImportError(f"spilo cannot load its C library ({error}); {cure}") from None

    number = library.spilo_version()
    parts = (number // 10000, number // 100 % 100, number % 100)
    version = ".".join(map(str, parts))
    if parts < tuple(map(int, VERSION.split("."))):
        raise ImportError(f"libspilo.so.1 has the version {version}, which is too old; {cure}")
    return library, version


LIBRARY, LIBRARY_VERSION = _load()


def plain(name: str, result: Any, *parameters: Any) -> Any:
    """Declares a function that cannot fail."""
    function = getattr(LIBRARY, name)
    function.restype, function.argtypes = result, parameters
    return function


class Handle:
    """Owns a handle of the C interface.

    The last reference frees it. So a thread or a signal handler that closes an object cannot free
    a handle that a call still uses, and no lock is needed.
    """

    def __init__(self, pointer: c_void_p, close: Callable[[c_void_p], None]) -> None:
        owner = os.getpid()

        def free() -> None:
            if os.getpid() == owner:  # a child of fork() must leave its parent's handles alone
                close(pointer)

        self._as_parameter_ = pointer
        self.free = weakref.finalize(self, free)
        self.free.atexit = False  # daemon threads still run then


@dataclass(frozen=True)
class Output(Generic[T]):
    """The last output parameter of a function: its C type, and how to take over its value."""

    ctype: Any
    take: Callable[[Any], T]


_free = plain("spilo_free", None, c_char_p)
_reason_of = plain("spilo_error_reason", c_char_p, c_char_p)


def take_text(text: c_char_p) -> str:
    try:
        return decode(text.value)
    finally:
        _free(text)


NOTHING: Output[None] = Output(None, lambda _: None)
TEXT = Output(c_char_p, take_text)


def handle(close: str) -> Output[Handle]:
    function = plain(close, None, c_void_p)
    return Output(c_void_p, lambda pointer: Handle(pointer, function))


def struct(ctype: Any, copy: Callable[[Any], T], free: str) -> Output[T]:
    function = plain(free, None, POINTER(ctype))

    def take(pointer: Any) -> T:
        try:
            return copy(pointer.contents)
        finally:
            function(pointer)

    return Output(POINTER(ctype), take)


def optional(output: Output[T]) -> Output[T | None]:
    return Output(output.ctype, lambda pointer: output.take(pointer) if pointer else None)


class Function(Generic[T]):
    """A function whose last parameters are its output, if it has one, and `error`."""

    def __init__(self, name: str, output: Output[T], *parameters: Any) -> None:
        outputs = [POINTER(output.ctype)] if output.ctype else []
        self._function = plain(name, ctypes.c_int, *parameters, *outputs, POINTER(c_char_p))
        self._output = output
        self.parameters = parameters

    def __call__(self, *arguments: Any) -> T:
        if len(arguments) != len(self.parameters):
            raise TypeError(f"{self._function.__name__} takes {len(self.parameters)} arguments")
        inputs = [
            encode(argument) if ctype is c_char_p and argument is not None else argument
            for ctype, argument in zip(self.parameters, arguments)
        ]
        result = self._output.ctype() if self._output.ctype else None
        outputs = [] if result is None else [byref(result)]
        error = c_char_p()

        if code := self._function(*inputs, *outputs, byref(error)):
            reason = decode(_reason_of(error))  # before the text is freed
            raise error_of(code, take_text(error), reason)
        return self._output.take(result)
