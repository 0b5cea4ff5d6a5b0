"""Writes a Python value as JSON, or names the part of it that has no exact JSON form."""

import base64
import dataclasses
import json
import math
import unicodedata
from collections import deque
from collections.abc import Iterable, Mapping, Set, ValuesView
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from .hints import json_name
from .models import EXACT_FORM, dump_model, dump_other, is_model, is_model_with_bytes, pydantic_form
from .scalars import ExactNumber, Pairs, RemoteDate, TextBytes, UrlSafeBytes
from .schema import TEXT, UNKNOWN, Schema, SwiftType

_ENCODER: json.JSONEncoder = json.JSONEncoder(allow_nan=False, ensure_ascii=False, separators=(",", ":"))
# Swift's `Decimal` is a 128-bit integer times a power of ten.
SIGNIFICAND_LIMIT: int = 1 << 128
EXPONENTS: range = range(-128, 128)
UTC_OFFSET_MAX: timedelta = timedelta(hours=14)


@dataclasses.dataclass(frozen=True)
class Encoded:
    content: bytes
    # The form with Pydantic's text for the decimals of models, in case their Swift type is not described.
    with_text_decimals: bytes | None


def encode(value: object, place: str = "the value") -> bytes:
    """Raises a `TypeError` or a `ValueError` that names the field."""
    return _Writer().encode(value, place)


def encode_checkpoint(value: object) -> bytes:
    """Swift never reads a checkpoint, so its models keep Pydantic's bytes, decimals and local times."""
    return _Writer(is_checkpoint=True, uses_text_decimals=True).encode(value, "the checkpoint")


def encode_forms(value: object, place: str = "the value", schema: Schema = UNKNOWN) -> Encoded:
    writer = _Writer()
    content = writer.encode(value, place, schema)
    if not writer.has_model_decimal:
        return Encoded(content, None)
    return Encoded(content, _Writer(uses_text_decimals=True).encode(value, place, schema))


def dataclass_members(value: Any) -> dict[str, Any]:
    return {json_name(field): getattr(value, field.name) for field in dataclasses.fields(value)}


@dataclasses.dataclass
class _Writer:
    # Within a model, Pydantic converts the types that have no rule here, such as URLs.
    is_in_model: bool = False
    is_checkpoint: bool = False
    uses_text_decimals: bool = False
    has_model_decimal: bool = False

    def encode(self, value: object, place: str, schema: Schema = UNKNOWN) -> bytes:
        try:
            return self.write(value, place, schema).encode()
        except RecursionError:
            raise ValueError(f"{place} contains itself, or is nested too deeply") from None

    def write(self, value: Any, place: str, schema: Schema) -> str:
        match value:
            case None:
                return "null"
            case bool():
                return "true" if value else "false"
            case Enum():
                return self.write(value.value, place, schema)
            case str():
                return _write_text(value, place)
            case int():
                return int.__repr__(value)
            case ExactNumber():
                return value.digits
            case float() if math.isfinite(value):
                return float.__repr__(value)
            case Decimal() if value.is_finite():
                self.has_model_decimal |= self.is_in_model
                is_text = self.is_in_model and (self.uses_text_decimals or schema.swift_type().accepts_text)
                return f'"{value}"' if is_text else _write_decimal(value, place)
            case float() | Decimal():
                raise ValueError(f"{place} is {value}, which JSON cannot represent")
            case Pairs():
                return self._write_items(
                    [part for entry in value.items() for part in entry], place, schema.item()
                )
            case dict():
                return self._write_members(value, place, schema)
            case list() | tuple():
                return self._write_items(value, place, schema.item())
            case TextBytes():
                return _write_text(value.decode(), place)
            case bytes() | bytearray() if self.is_in_model and schema.swift_type() is SwiftType.STRING:
                return _write_text(_bytes_text(value, place), place)
            case bytes() | bytearray() | memoryview():
                return f'"{base64.b64encode(bytes(value)).decode()}"'
            case Set():
                # A repeated request must have the same bytes, also in another process.
                items = sorted(self.write(item, f"an item of {place}", schema.item()) for item in value)
                return f"[{','.join(items)}]"
            case _ if is_model(type(value)):
                return self._write_model(value, place, schema)
        return self.write(self._simplified(value, place, schema), place, schema)

    def _write_model(self, model: Any, place: str, schema: Schema) -> str:
        inner = dataclasses.replace(self, is_in_model=True)
        text = inner.write(dump_model(model), place, schema)
        self.has_model_decimal |= inner.has_model_decimal
        if self.is_checkpoint and not self.is_in_model and is_model_with_bytes(model.__class__):
            form = pydantic_form(model)
            return f'{{"{EXACT_FORM}":{text}}}' if form is None else self.write(form, place, schema)
        return text

    def _simplified(self, value: Any, place: str, schema: Schema) -> object:
        """Converts a value to a type that `write` handles directly."""
        match value:
            case RemoteDate() if value.original is not None:
                return value.original
            case datetime() if self.is_in_model and value.tzinfo is None and self._keeps_naive(value, schema):
                return value.isoformat()
            case datetime() if self.is_in_model:
                # A Swift `String` or a dictionary's key keeps Pydantic's spelling of UTC.
                return _date_text(value, place).replace("+00:00", "Z")
            case datetime():
                return _date_text(value, place)
            case date() | time():
                return value.isoformat()
            case UUID():
                return str(value)
            case _ if hasattr(value, "model_dump"):
                return value.model_dump(mode="json", by_alias=True)
            case _ if dataclasses.is_dataclass(type(value)):
                return dataclass_members(value)
            case Mapping():
                return dict(value)
            case deque() | range() | ValuesView():
                return list(value)
            case _ if hasattr(value, "tolist"):
                return _array_items(value, place)
            case _ if hasattr(value, "get_secret_value"):
                if self.is_in_model and schema.swift_type() is SwiftType.UNREAD:
                    return str(value)
                raise TypeError(
                    f"{place} would arrive as asterisks; send its get_secret_value(), or exclude it"
                )
            case _ if self.is_in_model:
                with suppress(ValueError):
                    return dump_other(value)
        raise TypeError(
            f"cannot encode {type(value).__name__} as JSON in {place}; use a dataclass or a plain value"
        )

    def _keeps_naive(self, value: datetime, schema: Schema) -> bool:
        if self.is_checkpoint or schema.swift_type().accepts_text:
            return True
        # A node reads the time as UTC, and Python as local time.
        with suppress(OverflowError, OSError, ValueError):
            return schema.swift_type() is SwiftType.DATE and not value.astimezone().utcoffset()
        return False

    def _write_items(self, items: Iterable[Any], place: str, schema: Schema) -> str:
        if set(map(type, items)) <= {int, float}:
            # This is much faster for vectors. If it fails, the general case names the item.
            with suppress(ValueError):
                return _ENCODER.encode(items)
        texts = [self.write(item, f"{place}[{index}]", schema) for index, item in enumerate(items)]
        return f"[{','.join(texts)}]"

    def _write_members(self, members: dict[Any, Any], place: str, schema: Schema) -> str:
        texts: dict[str, str] = {}
        for key, item in members.items():
            name = self.write(key, f"a key of {place}", UNKNOWN if schema is UNKNOWN else TEXT)
            if name.startswith(("[", "{")):
                raise TypeError(f"{place} has the key {key!r}; send a list of alternating keys and values")
            if not name.startswith('"'):
                name = f'"{name}"'
            # Swift compares strings in their normal form.
            normal = unicodedata.normalize("NFD", name)
            if normal in texts:
                raise ValueError(f"{place} has two keys that are both {name} in Swift")
            texts[normal] = name + ":" + self.write(item, f"{place}.{key}", schema.member(name[1:-1]))
        return "{" + ",".join(texts.values()) + "}"


def _write_text(text: str, place: str) -> str:
    if not text.isascii():
        try:
            text.encode()
        except UnicodeEncodeError:
            raise ValueError(f"{place} contains a surrogate, which is not valid Unicode") from None
    return _ENCODER.encode(text)


def _bytes_text(content: bytes | bytearray, place: str) -> str:
    if isinstance(content, UrlSafeBytes):
        return base64.urlsafe_b64encode(content).decode()
    try:
        return content.decode()
    except UnicodeDecodeError:
        raise ValueError(f"{place} is a String in Swift, but its bytes are not UTF-8") from None


def _write_decimal(value: Decimal, place: str) -> str:
    if value.is_zero():
        return "0"
    significand = "".join(map(str, value.as_tuple().digits)).rstrip("0")
    exponent = value.adjusted() + 1 - len(significand)
    # Above the largest exponent, the significand has to hold the trailing zeros.
    zeros = max(0, exponent - EXPONENTS[-1])
    if exponent < EXPONENTS[0] or Decimal(f"{significand}e{zeros}") >= SIGNIFICAND_LIMIT:
        raise ValueError(f"{place} is {value}, which exceeds the 38 digits or the range of a Swift Decimal")
    return format(value, "f")


def _date_text(value: datetime, place: str) -> str:
    offset = value.utcoffset() if value.tzinfo else None
    if offset is None:
        raise ValueError(f"{place} is {value!r}, which has no time zone; set tzinfo, or call astimezone()")
    # A node rejects the offsets of some historical time zones.
    is_unusual = offset % timedelta(minutes=1) or abs(offset) > UTC_OFFSET_MAX
    return (value.astimezone(UTC) if is_unusual else value).isoformat()


def _array_items(array: Any, place: str) -> object:
    """Converts an array or a scalar of NumPy, or of a library with the same interface."""
    item_type = str(getattr(array, "dtype", ""))
    # NumPy's times have no time zone, and `tolist` turns some of them into integers.
    if item_type.startswith(("datetime64", "timedelta64")) and item_type != "datetime64[D]":
        raise TypeError(f"{place} has the type {item_type}; send a datetime with a time zone, or a number")
    items = array.tolist()
    if type(items) is type(array):
        raise TypeError(f"{place} has the type {item_type}, which has no equivalent in JSON")
    return items
