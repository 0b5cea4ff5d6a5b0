"""Finds mistakes before a request is sent, which would otherwise appear after it has executed, or never."""

import dataclasses
import json
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import datetime
from enum import Enum
from types import NoneType
from typing import Any, Literal

from .core_schemas import is_model, schema_of
from .hints import (
    COLLECTIONS,
    MAPPINGS,
    Hint,
    dataclass_members,
    has_default,
    member_types,
    plain_spelling,
    resolve,
)
from .scalars import SCALARS, remote_date
from .writing import encode

_PLAIN_TYPES: tuple[Any, ...] = (Any, None, NoneType, bool, int, float, str)


def check_type(target: Any, place: str = "the result") -> None:
    """Raises `TypeError` if JSON cannot be converted to the type."""
    if target not in _PLAIN_TYPES:
        _check_type(target, place, [])
        _check_models(target, [])


def _check_type(target: Any, place: str, visited: list[Any]) -> None:
    if target in _PLAIN_TYPES or target in visited:
        return
    visited.append(target)
    hint = resolve(target)
    if (
        hint.origin in (*_PLAIN_TYPES, *SCALARS, Literal, ...)
        or hint.is_subclass(Enum)
        or is_model(hint.origin)
        or hasattr(hint.origin, "model_validate_json")
    ):
        return
    if hint.is_union:
        _check_alternatives(hint.alternatives, place, visited)
    elif hint.origin in MAPPINGS or hint.origin in COLLECTIONS:
        for argument in hint.arguments:
            _check_type(argument, f"an item of {place}", visited)
    elif hint.is_typed_dict or hint.is_named_tuple or dataclasses.is_dataclass(hint.origin):
        for name, member_type in _required_members(hint, place).items():
            _check_type(member_type, f"{place}.{name}", visited)
    elif not hint.is_subclass(dict):
        raise TypeError(f"{place} cannot be converted from JSON to {target!r}")


def _check_alternatives(alternatives: list[Any], place: str, visited: list[Any]) -> None:
    """One readable alternative is enough, because the others may never arrive."""
    for alternative in alternatives[:-1]:
        with suppress(TypeError):
            _check_type(alternative, place, list(visited))
            return
    _check_type(alternatives[-1], place, visited)


def _required_members(hint: Hint, place: str) -> dict[str, Any]:
    """Omits the members that can be absent, because they may exist only in Python."""
    try:
        types = member_types(hint.whole)
    except NameError as error:
        raise TypeError(f"{place} has a type whose annotations cannot be resolved: {error}") from error
    if hint.is_typed_dict:
        return {name: types[name] for name in hint.origin.__required_keys__}
    if hint.is_named_tuple:
        return types
    return {
        field.name: types[field.name]
        for field in dataclasses.fields(hint.origin)
        if field.init and not has_default(field)
    }


def checked(value: Any, declared: Any, place: str) -> object:
    """Returns the value to send. Raises `ValueError` for a misspelled member, or a Unix time for a date.

    `declared` is a type that `apus types` has generated.
    """
    for part in _parts(value, declared, place):
        match part.value:
            case int() | float() if part.hint.origin is datetime and not remote_date(part.value):
                raise ValueError(f"{part.place} is the number {part.value}; send a datetime with a time zone")
            case Mapping() if part.hint.is_typed_dict:
                _check_names(part.value, member_types(part.hint.whole), part.place)
            case _ if is_model(type(part.value)):
                checked(json.loads(encode(value, place)), declared, place)
                break
    return value


def _check_models(target: Any, visited: list[Any]) -> None:
    """Checks every model in a type, because a union would silently skip one that cannot be read."""
    if target is None or "pydantic" not in sys.modules or target in visited:
        return
    visited.append(target)
    hint = resolve(target)
    if is_model(hint.origin):
        schema_of(hint.whole).check_readable()
        return
    parts = [] if hint.origin is Literal else list(hint.arguments)
    if hint.is_typed_dict or hint.is_named_tuple or dataclasses.is_dataclass(hint.origin):
        with suppress(NameError):
            parts += member_types(hint.whole).values()
    for part in parts:
        _check_models(part, visited)


@dataclasses.dataclass(frozen=True)
class _Part:
    value: Any
    hint: Hint
    place: str


def _parts(value: Any, declared: Any, place: str) -> Iterator[_Part]:
    """Pairs a value and its nested values with their declared types. Skips those that need no attention."""
    if value is None or declared in _PLAIN_TYPES:
        return
    hint = resolve(declared)
    yield _Part(value, hint, place)
    match value:
        case _ if hint.is_union:
            # Other unions are enums, or untagged keys and values, of which only the objects are unambiguous.
            if len(hint.alternatives) == 1 or isinstance(value, Mapping):
                for alternative in hint.alternatives:
                    yield from _parts(value, alternative, place)
        case list() | tuple() if hint.origin is list:
            for index, item_type in enumerate(hint.item_types(len(value))):
                yield from _parts(value[index], item_type, f"{place}[{index}]")
        case Mapping() if hint.origin is dict and hint.arguments:
            for key, item in value.items():
                yield from _parts(item, hint.arguments[1], f"{place}.{key}")
        case Mapping() if hint.is_typed_dict:
            for name, member_type in member_types(hint.whole).items():
                yield from _parts(value.get(name), member_type, f"{place}.{name}")
        case _ if dataclasses.is_dataclass(type(value)):
            yield from _parts(dataclass_members(value), declared, place)


def _check_names(members: Mapping[Any, Any], types: dict[str, Any], place: str) -> None:
    for name, item in members.items():
        if name not in types and item is not None:
            for absent in types.keys() - members.keys():
                if plain_spelling(absent) == plain_spelling(str(name)):
                    raise ValueError(f"{place} has the member {name!r}, which Swift calls {absent!r}")
