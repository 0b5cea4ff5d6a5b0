"""Converts numbers, dates and bytes. A value that Python cannot represent remembers its JSON."""

import base64
import json
import secrets
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Self, SupportsIndex
from uuid import UUID

SCALARS: tuple[type, ...] = (bytes, bytearray, date, datetime, time, Decimal, UUID)
# Swift ends a number with this exponent if it is a date, in seconds since 2001.
DATE_MARKER: str = "E+000"
# Every decimal number of this many digits survives a conversion to `float`.
FLOAT_DIGITS: int = 15
# From this magnitude, Swift writes the number of a date without the marker.
REMOTE_DATE_MIN: int = 1 << 53
# A node rejects the offsets of some historical time zones.
USUAL_OFFSETS: frozenset[timedelta] = frozenset(timedelta(minutes=count) for count in range(-840, 841))
# In a checkpoint, the bytes of a model are text, as released workers expect. A model whose bytes are not
# UTF-8 is stored with base64 under this name.
EXACT_FORM: str = "apus:exact"
# Placeholders are text that passes through `json` and Pydantic. The prefixes never leave the process.
NUMBER_PREFIX: str = secrets.token_hex(16)
REJECTION_PREFIX: str = secrets.token_hex(16)
_DIGITS_AS_ZEROS: bytes = bytes.maketrans(b"123456789.", b"0000000000")

# The `id` of each existing `_Disguised` value. While there is none, no value has to be searched for one.
disguised_values: set[int] = set()


class _Disguised:
    """A value that `json` would write like its built-in base class."""

    def __new__(cls, *arguments: Any) -> Self:
        value = super().__new__(cls, *arguments)
        disguised_values.add(id(value))
        return value

    def __del__(self, registry: set[int] = disguised_values) -> None:
        registry.discard(id(self))


class ExactNumber(_Disguised, float):
    """The nearest `float` to a number with more digits. It is sent back with all of them."""

    digits: str


class RemoteDate(datetime):
    """The nearest `datetime` to a date that Python cannot parse, such as `Date.distantPast`."""

    # Arithmetic creates instances without an original.
    original: object = None

    def __reduce_ex__(self, protocol: SupportsIndex) -> tuple[Any, ...]:
        """Keeps the original in copies, because `datetime` omits the attributes of a subclass."""
        return (*super().__reduce_ex__(protocol), vars(self))


class Pairs(_Disguised, dict[Any, Any]):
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
    text = content.decode()
    return _DECODER.decode(text) if DATE_MARKER in text or _has_long_number(content) else json.loads(text)


def _has_long_number(content: bytes) -> bool:
    return b"0" * (FLOAT_DIGITS + 1) in content.translate(_DIGITS_AS_ZEROS)


def number_placeholder(digits: str) -> str:
    return NUMBER_PREFIX + digits


def rejection_placeholder(problem: str, error: type[TypeError | ValueError] = ValueError) -> str:
    """Postpones an error until its place is known. Pydantic's unions would also swallow an exception."""
    return f"{REJECTION_PREFIX}{error.__name__} {problem}"


def check_text(text: str, place: str) -> None:
    """Raises the error of a rejection's placeholder, or of invalid Unicode."""
    if REJECTION_PREFIX in text:
        error, _, problem = text.partition(REJECTION_PREFIX)[2].partition(" ")
        raise (TypeError if error == TypeError.__name__ else ValueError)(f"{place} {problem}")
    try:
        text.encode()
    except UnicodeEncodeError:
        raise ValueError(f"{place} contains a surrogate, which is not valid Unicode") from None


def base64_text(content: Any) -> str:
    return base64.b64encode(bytes(content)).decode()


def array_items(array: Any) -> object:
    """Converts an array or a scalar of NumPy, or of a library with the same interface."""
    item_type = str(getattr(array, "dtype", ""))
    # NumPy's times have no time zone, and `tolist` turns some of them into integers.
    if item_type.startswith(("datetime64", "timedelta64")) and item_type != "datetime64[D]":
        problem = f"has the type {item_type}; send a datetime with a time zone, or a number"
        return rejection_placeholder(problem, TypeError)
    items = array.tolist()
    if type(items) is type(array):
        return rejection_placeholder(f"has the type {item_type}, which has no equivalent in JSON", TypeError)
    return items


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
