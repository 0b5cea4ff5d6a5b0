"""Converts the dates of a WebSocket frame, which are marked numbers, to the text of an HTTP response."""

import math
import re
from datetime import datetime, timedelta

from .scalars import DATE_MARKER

_STRING_OR_NUMBER: re.Pattern[str] = re.compile(r'"(?:[^"\\]++|\\.)*+"|-?\d[\d.eE+-]*')
_EPOCH: datetime = datetime(2001, 1, 1)
# The years 0 to 9999, in seconds since 2001. Other dates stay numbers.
_FIRST_SECOND: int = -63_145_526_400
_END_SECOND: int = 252_423_993_600
# The calendar repeats after 400 years.
_CYCLE_SECONDS: int = 146_097 * 86_400


def dates_as_text(json_text: str) -> str:
    return _STRING_OR_NUMBER.sub(_converted, json_text) if DATE_MARKER in json_text else json_text


def _converted(match: re.Match[str]) -> str:
    token = match[0]
    if not token.endswith(DATE_MARKER):
        return token
    seconds = float(token)
    if not _FIRST_SECOND <= seconds < _END_SECOND:
        return token
    # `datetime` lacks the year 0, so only the time within a cycle uses it.
    cycles, rest = divmod(math.floor(seconds), _CYCLE_SECONDS)
    moment = _EPOCH + timedelta(seconds=rest)
    micros = _micros_within_second(seconds)
    fraction = f".{micros:06}".removesuffix("000") if micros else ""
    return f'"{moment.year + 400 * cycles:04}-{moment:%m-%dT%H:%M:%S}{fraction}Z"'


def _micros_within_second(seconds: float) -> int:
    """Rounds like the node: to a millisecond if that is the same `float`, and never into the next second."""
    whole = math.floor(seconds)
    fraction = seconds - whole
    millis = math.floor(fraction * 1_000 + 0.5)
    if whole + millis / 1_000 == seconds:
        return millis * 1_000
    if math.nextafter(seconds, math.inf) == whole + 1:
        return 999_999
    return min(math.floor(fraction * 1_000_000 + 0.5), 999_999)
