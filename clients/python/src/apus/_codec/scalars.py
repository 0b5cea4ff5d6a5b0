"""Reads numbers, dates and bytes. A value that Python cannot represent remembers its JSON."""

import base64
import json
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, SupportsIndex
from uuid import UUID

SCALARS: tuple[type, ...] = (bytes, bytearray, date, datetime, time, Decimal, UUID)
# Swift ends a number with this exponent if it is a date, in seconds since 2001.
DATE_MARKER: str = "E+000"
# Every decimal number of this many digits survives a conversion to `float`.
FLOAT_DIGITS: int = 15
# From this magnitude, Swift writes the number of a date without the marker.
REMOTE_DATE_MIN: int = 1 << 53


class ExactNumber(float):
    """The nearest `float` to a number with more digits. It is sent back with all of them."""

    digits: str


class RemoteDate(datetime):
    """The nearest `datetime` to a date that Python cannot parse, such as `Date.distantPast`."""

    # Arithmetic creates instances without an original.
    original: object = None

    def __reduce_ex__(self, protocol: SupportsIndex) -> tuple[Any, ...]:
        """Keeps the original in copies, because `datetime` omits the attributes of a subclass."""
        return (*super().__reduce_ex__(protocol), vars(self))


class TextBytes(bytes):
    """Bytes that arrived as ordinary text instead of base64, and are sent back in that form."""


class UrlSafeBytes(bytes):
    """Bytes of a model that has chosen Pydantic's base64, which a Swift `String` receives unchanged."""


class Pairs(dict[Any, Any]):
    """A dictionary that arrived as alternating keys and values, and is sent back in that form."""


def _parse_number(digits: str) -> float:
    number = float(digits)
    if not digits.endswith(DATE_MARKER):
        if len(digits) <= FLOAT_DIGITS:
            return number
        shortest = repr(number)
        if shortest == digits or Decimal(shortest) == Decimal(digits):
            return number
    exact = ExactNumber(number)
    exact.digits = digits
    return exact


_DECODER: json.JSONDecoder = json.JSONDecoder(parse_float=_parse_number)


def parse(content: bytes) -> Any:
    """Parses JSON without losing digits. Raises `ValueError` if it is invalid."""
    return _DECODER.decode(content.decode())


def remote_date(value: object) -> RemoteDate | None:
    """Returns the replacement for a date in the distant past or future, or `None` for any other value."""
    match value:
        case str() if value.startswith("0000-"):
            is_past = True
        case ExactNumber() if value.digits.endswith(DATE_MARKER):
            is_past = value < 0
        case int() | float() if abs(value) >= REMOTE_DATE_MIN:
            is_past = value < 0
        case _:
            return None
    nearest = datetime.min if is_past else datetime.max
    if isinstance(value, int):
        # After the year 2255, a `Timestamp` can be a number of microseconds since 1970.
        with suppress(OverflowError):
            nearest = datetime(1970, 1, 1) + timedelta(microseconds=value)
    result = RemoteDate.combine(nearest.date(), nearest.time(), UTC)
    result.original = value
    return result


def read_scalar(value: object, target: type, place: str) -> object:
    """Converts a JSON value to one of `SCALARS`."""
    try:
        match value:
            case _ if target is datetime and (remote := remote_date(value)):
                return remote
            case ExactNumber() if target is Decimal:
                return Decimal(value.digits)
            case int() | float() if target is Decimal:
                return Decimal(repr(value))
            case str():
                return _read_text(value, target)
    except (ArithmeticError, ValueError) as error:
        raise ValueError(mismatch(value, target, place)) from error
    raise TypeError(mismatch(value, target, place))


def mismatch(value: object, target: object, place: str) -> str:
    return f"{place} is {value!r:.80}, not {getattr(target, '__name__', target)}"


def _read_text(text: str, target: Any) -> object:
    if target in (bytes, bytearray):
        return target(base64.b64decode(text, validate=True))
    if target is date:
        return date.fromisoformat(text.removesuffix("T00:00:00Z"))
    if target in (datetime, time):
        return target.fromisoformat(text)
    return target(text)
