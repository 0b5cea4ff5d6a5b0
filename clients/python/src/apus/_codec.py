"""Converts between Python values and the JSON of Swift's `Codable`."""

import base64
import dataclasses
import json
from collections.abc import Mapping, Sequence
from datetime import datetime
from enum import Enum
from functools import cache
from types import NoneType, UnionType
from typing import (
    TYPE_CHECKING,
    Any,
    Literal,
    TypeVar,
    Union,
    cast,
    get_args,
    get_origin,
    get_type_hints,
    is_typeddict,
)
from uuid import UUID

from ._errors import unexpected_response

# The type of a result. It is `Any` if the caller passes no `returns`.
if TYPE_CHECKING:
    import typing_extensions

    Result = typing_extensions.TypeVar("Result", default=Any)
else:
    Result = TypeVar("Result")


def encode(value: object) -> bytes:
    return json.dumps(
        value, default=_to_json, allow_nan=False, ensure_ascii=False, separators=(",", ":")
    ).encode()


def encode_with_bytes(members: Mapping[str, object]) -> bytes:
    """Encodes a blob request. Its base64 content needs no escapes, so it bypasses the JSON encoder."""
    content = members.get("bytes")
    if not isinstance(content, bytes | bytearray):
        return encode(members)
    others = encode({name: value for name, value in members.items() if name != "bytes"})
    return b'%s,"bytes":"%s"}' % (others[:-1], base64.b64encode(content))


def decode(value: Any, returns: type[Result] | None) -> Result:
    try:
        return cast(Result, _from_json(value, returns or Any, "the result"))
    except (TypeError, ValueError) as error:
        raise unexpected_response(f"the request succeeded, but {error}") from error


def decode_input(value: Any, target: Any) -> Any:
    """Converts a job's input. Raises `TypeError` or `ValueError` if it does not match the type."""
    return _from_json(value, target, "the input")


def decode_checkpoint(value: Any, target: type[Result]) -> Result | None:
    return None if value is None else cast(Result, _from_json(value, target, "the checkpoint"))


def _json_name(field: dataclasses.Field[Any]) -> str:
    return str(field.metadata.get("json", field.name))


def _to_json(value: Any) -> object:
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json", by_alias=True)
    if dataclasses.is_dataclass(value):
        return {_json_name(field): getattr(value, field.name) for field in dataclasses.fields(value)}
    match value:
        case datetime() if value.utcoffset() is None:
            raise ValueError(f"{value!r} has no time zone; set tzinfo, or call astimezone()")
        case datetime():
            return value.isoformat()
        case Enum():
            return value.value
        case UUID():
            return str(value)
        case bytes() | bytearray():
            return base64.b64encode(value).decode()
        case Mapping():
            return dict(value)
    raise TypeError(f"cannot encode {type(value).__name__} as JSON; use a dataclass or a Pydantic model")


def _from_json(value: Any, target: Any, place: str) -> Any:
    origin, arguments = get_origin(target) or target, get_args(target)
    if target is Any or target is object or isinstance(target, TypeVar):
        return value
    if origin in (Union, UnionType):
        return _from_union(value, arguments, place)
    if hasattr(target, "model_validate_json"):
        return target.model_validate_json(json.dumps(value))
    match value:
        case _ if origin is Literal and value in arguments:
            return value
        case _ if isinstance(target, type) and issubclass(target, Enum):
            return target(value)
        case dict() if dataclasses.is_dataclass(origin):
            return _from_members(value, origin, place)
        case dict() if origin in (dict, Mapping):
            key_type, item_type = arguments or (str, Any)
            return {
                int(key) if key_type is int else key: _from_json(item, item_type, f"{place}.{key}")
                for key, item in value.items()
            }
        case dict() if is_typeddict(target):
            return _from_typed_dict(value, target, place)
        case dict() if isinstance(target, type) and issubclass(target, dict):
            return value
        case list() if origin in (list, Sequence, set) or (origin is tuple and ... in arguments):
            item_type = arguments[0] if arguments else Any
            items = [_from_json(item, item_type, f"{place}[{index}]") for index, item in enumerate(value)]
            return items if origin is Sequence else origin(items)
        case str() if target is datetime:
            return datetime.fromisoformat(value)
        case str() if target is UUID:
            return UUID(value)
        case str() if target is bytes:
            return base64.b64decode(value, validate=True)
        case _ if type(value) is target or (type(value) is int and target is float):
            return float(value) if target is float else value
    raise TypeError(f"{place} is {value!r:.80}, not {getattr(target, '__name__', target)}")


def _from_union(value: Any, alternatives: tuple[Any, ...], place: str) -> Any:
    if value is None and NoneType in alternatives:
        return None
    if isinstance(value, dict):
        # Each case of a Swift enum is a `TypedDict` with one member, which has the name of the case.
        complete = [
            each for each in alternatives if is_typeddict(each) and each.__required_keys__ <= value.keys()
        ]
        alternatives = (*complete, *alternatives)
    problems: list[str] = []
    for alternative in alternatives:
        if alternative is not NoneType:
            try:
                return _from_json(value, alternative, place)
            except (TypeError, ValueError) as error:
                problems.append(str(error))
    raise TypeError(", and ".join(problems))


@cache
def _field_types(target: type) -> dict[str, Any]:
    return get_type_hints(target)


def _from_typed_dict(members: dict[str, Any], target: Any, place: str) -> dict[str, Any]:
    """Converts the known members. Others may be missing or extra, as in a state from an earlier release."""
    types = _field_types(target)
    return {name: _from_json(item, types.get(name, Any), f"{place}.{name}") for name, item in members.items()}


def _from_members(members: dict[str, Any], target: Any, place: str) -> Any:
    """Creates a dataclass. Unknown members are ignored, so that the actor's type can gain properties."""
    types = _field_types(target)
    values: dict[str, Any] = {}
    for field in dataclasses.fields(target):
        name, field_type = _json_name(field), types[field.name]
        has_default = (field.default, field.default_factory) != (dataclasses.MISSING, dataclasses.MISSING)
        if not field.init or (name not in members and has_default):
            continue
        # Swift omits a property that is nil.
        if name not in members and NoneType not in get_args(field_type):
            raise TypeError(f"{place} has no member {name!r}")
        values[field.name] = _from_json(members.get(name), field_type, f"{place}.{name}")
    return target(**values)
