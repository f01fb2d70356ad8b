"""Converts texts, times and options between Python and the C interface."""

from __future__ import annotations

import json
import math
import os
from collections.abc import Iterable, Mapping, Sequence
from ctypes import Array, c_char_p
from datetime import datetime, timedelta, timezone
from typing import Any

from ._errors import InvalidArgumentError
from ._values import Path

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_MILLISECOND = timedelta(milliseconds=1)
_FOREVER = 2**63 - 1


def encode(text: Path) -> bytes:
    encoded = text.encode(errors="surrogateescape") if isinstance(text, str) else os.fsencode(text)
    # C would cut the text there. The message leaves the text out, because it can be a password.
    if b"\0" in encoded:
        raise InvalidArgumentError("a text contains a NUL character; remove that character")
    return encoded


def decode(text: bytes | None) -> str:
    return (text or b"").decode(errors="replace")


def lines(text: str) -> tuple[str, ...]:
    return tuple(line for line in text.split("\n") if line)


def milliseconds(seconds: float | None) -> int:
    """Converts a duration. None is without end."""
    if seconds is None:
        return _FOREVER
    if math.isnan(seconds):
        raise InvalidArgumentError("a duration is NaN; give a number of seconds")
    return math.ceil(min(max(seconds * 1000, 0), _FOREVER))


def date_in_ms(at: datetime) -> int:
    if at.utcoffset() is None:
        raise InvalidArgumentError(
            f"the date {at} has no time zone; for local time, call astimezone() on it"
        )
    return (at - _EPOCH) // _MILLISECOND


def date_of_ms(at_ms: int) -> datetime | None:
    return _EPOCH + at_ms * _MILLISECOND if at_ms else None


def options(pairs: Iterable[tuple[str, Path | int | None]]) -> "Array[c_char_p]":
    """Makes a list of names and values that ends with null. It leaves out the values None."""
    texts: list[Path] = []
    for name, value in pairs:
        if value is not None:
            texts += name, f"{value:d}" if isinstance(value, int) else value
    return text_list(texts)


def text_list(texts: Sequence[Path]) -> "Array[c_char_p]":
    """Makes a list that ends with null."""
    if isinstance(texts, str):
        raise TypeError("expected a list of texts, not one text")
    return (c_char_p * (len(texts) + 1))(*map(encode, texts))


def as_json(settings: Mapping[str, Any]) -> str:
    if not isinstance(settings, Mapping):
        raise TypeError(f"expected the settings as a dict, not as {type(settings).__name__}")
    return json.dumps(dict(settings))
