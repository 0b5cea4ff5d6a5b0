"""Writes a Python value as JSON, or names the part of it that has no exact JSON form."""

import dataclasses
import json
import math
import re
from collections import deque
from collections.abc import Callable, Mapping, Set, ValuesView
from contextlib import suppress
from datetime import UTC, date, datetime, time
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from typing import Any
from uuid import UUID

from .core_schemas import NO_LEAVES, is_model, schema_of
from .hints import dataclass_members
from .model_writing import SECRET_ADVICE, dump_model, dumper, naive_fields
from .scalars import (
    EXACT_FORM,
    NUMBER_PREFIX,
    REJECTION_PREFIX,
    USUAL_OFFSETS,
    ExactNumber,
    Pairs,
    RemoteDate,
    array_items,
    base64_text,
    check_text,
    disguised_values,
    number_placeholder,
    rejection_placeholder,
)

# Swift's `Decimal` is a 128-bit integer times a power of ten.
SIGNIFICAND_LIMIT: int = 1 << 128
EXPONENTS: range = range(-128, 128)
_ZONE_ADVICE: str = "set tzinfo, or call astimezone()"
_NUMBER: re.Pattern[str] = re.compile(f'"{NUMBER_PREFIX}([^"]*)"')


def encode(value: object, place: str = "the value") -> bytes:
    """Raises a `TypeError` or a `ValueError` that names the field."""
    fields: list[str] = []
    token = naive_fields.set(fields)
    try:
        content: bytes = _encode_directly(value) or _Walker().encode(value, place)
    finally:
        naive_fields.reset(token)
    if fields:
        raise ValueError(f"{fields[0]} in {place} has no time zone; {_ZONE_ADVICE}")
    return content


def encode_checkpoint(value: object) -> bytes:
    return _Walker(is_checkpoint=True).encode(value, "the checkpoint")


def _encode_directly(value: object) -> bytes | None:
    """Returns `None` if the value needs the slower `_Walker`, if only to name the place of a problem."""
    if disguised_values:
        return None
    with suppress(TypeError, ValueError, RecursionError):
        text = _ENCODER.encode(value)
        if REJECTION_PREFIX not in text:
            return _with_numbers(text)
    return None


def _with_numbers(text: str) -> bytes:
    return ("".join(_NUMBER.split(text)) if NUMBER_PREFIX in text else text).encode()


def _simplified(value: Any) -> object:
    return _converter(value.__class__)(value)


@lru_cache(maxsize=1024)
def _converter(kind: Any) -> Callable[[Any], object]:
    """Returns the function that brings a value of a type that `json` lacks one step closer to JSON."""
    if is_model(kind):
        return dumper(schema_of(kind), kind, NO_LEAVES)
    if hasattr(kind, "model_dump"):
        return lambda value: value.model_dump(mode="json", by_alias=True)
    if not issubclass(kind, Enum) and dataclasses.is_dataclass(kind):
        return dataclass_members
    for base, convert in _CONVERTERS:
        if issubclass(kind, base):
            return convert
    return array_items if hasattr(kind, "tolist") else _refuse


def _refuse(value: object) -> object:
    if hasattr(value, "get_secret_value"):
        return rejection_placeholder(SECRET_ADVICE, TypeError)
    problem = f"is unsupported: cannot encode {type(value).__name__} as JSON; use a dataclass or plain value"
    return rejection_placeholder(problem, TypeError)


@dataclasses.dataclass
class _Walker:
    """Converts a value part by part, so that it knows the place of each part."""

    is_checkpoint: bool = False

    def encode(self, value: object, place: str) -> bytes:
        try:
            return _with_numbers(_ENCODER.encode(self._plain(value, place)))
        except RecursionError:
            raise ValueError(f"{place} contains itself, or is nested too deeply") from None

    def _plain(self, value: Any, place: str) -> object:
        match value:
            case str():
                check_text(value, place)
                return value
            case ExactNumber():
                return number_placeholder(value.digits)
            case float() if not math.isfinite(value):
                raise ValueError(f"{place} is {value}, which JSON cannot represent")
            case None | int() | float():
                return value
            case Pairs():
                return self._plain([part for entry in value.items() for part in entry], place)
            case dict():
                return self._members(value, place)
            case list() | tuple():
                return [self._plain(item, f"{place}[{index}]") for index, item in enumerate(value)]
            case _ if is_model(type(value)):
                return self._plain(self._dumped(value, place), place)
        return self._plain(_simplified(value), place)

    def _members(self, members: dict[Any, Any], place: str) -> dict[str, object]:
        result: dict[str, object] = {}
        for key, item in members.items():
            plain = self._plain(key, f"a key of {place}")
            if isinstance(plain, dict | list):
                raise TypeError(f"{place} has the key {key!r}; send a list of alternating keys and values")
            name = plain.removeprefix(NUMBER_PREFIX) if isinstance(plain, str) else _ENCODER.encode(plain)
            if name in result:
                raise ValueError(f"{place} has two keys that are both {name!r} in JSON")
            result[name] = self._plain(item, f"{place}.{key}")
        return result

    def _dumped(self, model: Any, place: str) -> object:
        declared = schema_of(type(model), is_checkpoint=self.is_checkpoint)
        try:
            if self.is_checkpoint and declared.plain_bytes and hasattr(model, "model_dump"):
                with suppress(ValueError):
                    return dump_model(model, declared, frozenset(declared.plain_bytes))
                return {EXACT_FORM: dump_model(model, declared)}
            return dump_model(model, declared)
        except ValueError as error:
            raise ValueError(
                f"Pydantic cannot serialize {place}, a {type(model).__name__}: {error}"
            ) from error


def _decimal(value: Decimal) -> str:
    if not value.is_finite():
        return rejection_placeholder(f"is {value}, which JSON cannot represent")
    if value.is_zero():
        return number_placeholder("0")
    significand = "".join(map(str, value.as_tuple().digits)).rstrip("0")
    exponent = value.adjusted() + 1 - len(significand)
    # Above the largest exponent, the significand has to hold the trailing zeros.
    zeros = max(0, exponent - EXPONENTS[-1])
    if exponent < EXPONENTS[0] or Decimal(f"{significand}e{zeros}") >= SIGNIFICAND_LIMIT:
        return rejection_placeholder(
            f"is {value}, which exceeds the 38 digits or the range of a Swift Decimal"
        )
    return number_placeholder(format(value, "f"))


def _date(value: datetime) -> object:
    if isinstance(value, RemoteDate) and value.original is not None:
        return value.original
    offset = value.utcoffset() if value.tzinfo else None
    if offset is None:
        return rejection_placeholder(f"is {value!r}, which has no time zone; {_ZONE_ADVICE}")
    return (value if offset in USUAL_OFFSETS else value.astimezone(UTC)).isoformat()


_ENCODER: json.JSONEncoder = json.JSONEncoder(
    default=_simplified, allow_nan=False, ensure_ascii=False, separators=(",", ":")
)
_CONVERTERS: list[tuple[Any, Callable[[Any], object]]] = [
    (Enum, lambda value: value.value),
    (datetime, _date),
    (date | time, lambda value: value.isoformat()),
    (Decimal, _decimal),
    (UUID, str),
    (bytes | bytearray | memoryview, base64_text),
    # A repeated request must have the same bytes, also in another process.
    (Set, lambda items: sorted(items, key=repr)),
    (Mapping, dict),
    (deque | range | ValuesView, list),
]
