"""Applies the codec's rules to Pydantic's models and dataclasses.

Pydantic still validates, and chooses the members and their names. Its own JSON would treat bytes as UTF-8,
round decimals, and accept NaN and dates without a time zone. Pydantic is imported only if a model is used.
"""

import base64
import binascii
import dataclasses
import json
import math
import sys
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from contextvars import ContextVar
from copy import deepcopy
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import lru_cache
from typing import Annotated, Any, Literal

from .hints import COLLECTIONS, MAPPINGS, Hint, has_default, json_name, member_types, plain_spelling, resolve
from .scalars import ExactNumber, RemoteDate, TextBytes, UrlSafeBytes, read_scalar, remote_date

# In a checkpoint, a model with bytes has Pydantic's JSON, as in release 0.5. If that cannot hold the model's
# values, the codec's JSON is stored under this name, because text and base64 can look the same.
EXACT_FORM: str = "apus:exact"
is_reading_checkpoint: ContextVar[bool] = ContextVar("is_reading_checkpoint", default=False)
# The `id` of each text that is a `String` in Swift. An equal text in the same value can be `Data`.
swift_strings: ContextVar[frozenset[int]] = ContextVar("swift_strings", default=frozenset())


def is_model(target: object) -> bool:
    return isinstance(target, type) and "__pydantic_validator__" in vars(target)


def dump_model(model: Any) -> Any:
    """Returns the members of a model, with scalars as Python values."""
    try:
        dumped = _dump(model, "python")
    except TypeError:
        dumped = _dump_each_field(model)
    return _with_json_rules(model, dumped)


def dump_other(value: object) -> object:
    from pydantic_core import to_jsonable_python

    return to_jsonable_python(value)


@lru_cache(maxsize=1024)
def is_model_with_bytes(target: Any) -> bool:
    return hasattr(target, "model_dump") and _declares_bytes(_adapter(target).core_schema)


def reads_model_bytes(target: Any, visited: list[Any] | None = None) -> bool:
    """Whether a type contains a model with bytes, which can arrive as a `String` or as `Data`."""
    visited = visited or []
    if target is None or "pydantic" not in sys.modules or target in visited:
        return False
    visited.append(target)
    hint = resolve(target)
    if is_model(hint.origin):
        return is_model_with_bytes(hint.origin)
    parts = [] if hint.origin is Literal else list(hint.arguments)
    if hint.is_typed_dict or hint.is_named_tuple or dataclasses.is_dataclass(hint.origin):
        with suppress(NameError):
            parts += member_types(hint.whole).values()
    return any(reads_model_bytes(part, visited) for part in parts)


def _declares_bytes(schema: object) -> bool:
    if isinstance(schema, dict):
        return schema.get("type") == "bytes" or _declares_bytes(list(schema.values()))
    return isinstance(schema, list | tuple) and any(map(_declares_bytes, schema))


def pydantic_form(model: Any) -> Any:
    """Returns Pydantic's own JSON value for a model, or `None` if that would lose something."""
    members = dump_model(model)
    if _leaves(members, ExactNumber) or _leaves(members, RemoteDate):
        return None
    config = _config(type(model))
    if config.get("ser_json_bytes") == "base64" and "val_json_bytes" not in config:
        return None
    try:
        return _dump(model, "json")
    except ValueError:
        return None


def read_model(value: Any, target: Any, place: str) -> Any:
    adapter = _adapter(target)
    if is_reading_checkpoint.get():
        if isinstance(value, dict) and EXACT_FORM in value:
            value = value[EXACT_FORM]
        elif is_model_with_bytes(target):
            return target.model_validate_json(json.dumps(value))
    try:
        prepared = _prepared(value, target, place)
    except NameError as error:
        # Only Pydantic can resolve the names of local classes, but it would misread bytes.
        if "bytes" in _leaves(adapter.core_schema, str):
            raise TypeError(f"{place} has a type whose annotations cannot be resolved: {error}") from error
        prepared = value
    return _validate(prepared, target)


def _validate(prepared: Any, target: Any) -> Any:
    adapter = _adapter(target)
    if _is_plain_json(prepared):
        return adapter.validate_json(json.dumps(prepared))
    # Outside JSON, strict validation would reject the text of a date or an enum.
    return adapter.validate_python(prepared, strict=False)


@lru_cache(maxsize=1024)
def _adapter(target: Any) -> Any:
    from pydantic import TypeAdapter

    # A model that names a later class has unresolved fields until it is rebuilt.
    if hasattr(target, "model_rebuild"):
        target.model_rebuild(raise_errors=False)
    return TypeAdapter(target)


def _dump(model: Any, mode: str, **options: Any) -> Any:
    if hasattr(model, "model_dump"):
        return model.model_dump(mode=mode, by_alias=True, **options)
    return model.__pydantic_serializer__.to_python(model, mode=mode, by_alias=True, **options)


def _dump_each_field(model: Any) -> Any:
    """Leaves sets of models as they are. Pydantic cannot dump them, because a `dict` is not hashable."""
    if _is_root_model(type(model)):
        return model.root
    fields = _fields(type(model))
    members = _dump(model, "python", exclude=set(fields))
    for name, field in fields.items():
        try:
            members |= _dump(model, "python", include={name})
        except TypeError:
            members[field.serialization_alias or name] = getattr(model, name)
    return members


def _fields(model_type: Any) -> Any:
    return getattr(model_type, "__pydantic_fields__", None) or getattr(model_type, "model_fields", {})


def _config(model_type: Any) -> Any:
    return getattr(model_type, "model_config", None) or getattr(model_type, "__pydantic_config__", {})


def _is_root_model(model_type: Any) -> bool:
    return getattr(model_type, "__pydantic_root_model__", False)


def _annotation(field: Any) -> Any:
    return Annotated[(field.annotation, *field.metadata)] if field.metadata else field.annotation


def _is_for_json(serializer: object) -> bool:
    return getattr(serializer, "when_used", "") in ("json", "json-unless-none")


def _is_encoded(hint: Hint) -> bool:
    """Whether the type has an encoding of its own, as `Base64Bytes` does."""
    return any(hasattr(each, "encoder") for each in hint.metadata)


def _nested_hints(target: Any, depth: int = 8) -> list[Hint]:
    """Lists a type and its arguments. The depth is limited, because an alias can be recursive."""
    hint = resolve(target)
    arguments = hint.arguments if depth > 0 else ()
    return [hint, *(nested for each in arguments for nested in _nested_hints(each, depth - 1))]


@lru_cache(maxsize=1024)
def _customized_fields(model_type: Any) -> set[str]:
    """Returns the fields for which the model has chosen a JSON form that a dump in Python mode lacks."""
    config = _config(model_type)
    configured_types = list(config.get("json_encoders") or ())
    if config.get("ser_json_bytes") in ("hex", "utf8"):
        configured_types.append(bytes)
    if "ser_json_timedelta" in config or "ser_json_temporal" in config:
        configured_types.append(timedelta)
    if config.get("ser_json_temporal", "iso8601") != "iso8601":
        configured_types += [date, datetime, time]
    names: set[str] = set()
    for serializer in model_type.__pydantic_decorators__.field_serializers.values():
        if _is_for_json(serializer.info):
            names.update(_fields(model_type) if "*" in serializer.info.fields else serializer.info.fields)
    for name, field in _fields(model_type).items():
        for hint in _nested_hints(_annotation(field)):
            has_own_schema = hasattr(hint.origin, "__get_pydantic_core_schema__") and not is_model(
                hint.origin
            )
            is_custom_class = has_own_schema and not hint.origin.__module__.startswith("pydantic.")
            is_annotated = _is_encoded(hint) or any(map(_is_for_json, hint.metadata))
            is_naive = _is_pydantic_type(hint, "NaiveDatetime")
            if is_custom_class or is_annotated or is_naive or hint.origin in configured_types:
                names.add(name)
    return names


@lru_cache(maxsize=1024)
def _fields_with_functions(model_type: Any, role: str) -> set[str]:
    """Returns the fields that pass through a user's function. The role is "serializer" or "validator"."""
    fields = _fields(model_type)
    decorators = model_type.__pydantic_decorators__
    if getattr(decorators, f"model_{role}s"):
        return set(fields)
    names: set[str] = set()
    for decorator in getattr(decorators, f"field_{role}s").values():
        names.update(fields if "*" in decorator.info.fields else decorator.info.fields)
    for name, field in fields.items():
        metadata = [each for hint in _nested_hints(_annotation(field)) for each in hint.metadata]
        if any(type(each).__name__.endswith(role.title()) for each in metadata):
            names.add(name)
    return names


def _leaves(value: Any, wanted: type) -> list[Any]:
    """Lists the values of one type in nested collections."""
    if isinstance(value, dict):
        return _leaves(list(value.values()), wanted)
    if isinstance(value, list | tuple | set | frozenset | deque):
        return [leaf for item in value for leaf in _leaves(item, wanted)]
    return [value] if isinstance(value, wanted) else []


def _serialized_field(model: Any, name: str, key: str, dumped: Any) -> Any:
    """Keeps the JSON of a serializer that encodes bytes itself, or that has a separate result for JSON."""
    original = getattr(model, name)
    # A serializer of the whole model can depend on the other fields.
    included = None if type(model).__pydantic_decorators__.model_serializers else {name}
    try:
        chosen = _dump(model, "json", include=included)[key]
    except (LookupError, ValueError):
        return _with_json_rules(original, dumped)
    # Pydantic's JSON for these values is lossy, so a difference says nothing about the serializer.
    has_nan = not all(map(math.isfinite, _leaves(dumped, float)))
    has_url_alphabet = _config(type(model)).get("ser_json_bytes") == "base64" and _leaves(dumped, bytes)
    if has_nan or has_url_alphabet:
        return _with_json_rules(original, dumped)
    try:
        is_for_json = chosen != dump_other(dumped)
    except ValueError:
        is_for_json = True
    contents = _leaves(original, bytes)
    encodes_bytes = bool(contents) and contents != _leaves(dumped, bytes)
    return chosen if is_for_json or encodes_bytes else _with_json_rules(original, dumped)


def _with_json_rules(original: Any, dumped: Any) -> Any:
    """Adds JSON-only serializers and the JSON names of dataclasses to a dump in Python mode."""
    if is_model(type(original)):
        dumped = _with_model_rules(original, dumped)
    match original, dumped:
        case _, dict() if dataclasses.is_dataclass(original):
            members = dict(dumped)
            for field in dataclasses.fields(original):
                if field.name in members:
                    member = members.pop(field.name)
                    members[json_name(field)] = _with_json_rules(getattr(original, field.name), member)
            return members
        case TextBytes(), bytes() if original == dumped:
            return original
        case dict(), dict():
            return {key: _with_json_rules(original.get(key), item) for key, item in dumped.items()}
        case list() | tuple() | deque(), list() | tuple() | deque() if len(original) == len(dumped):
            return list(map(_with_json_rules, original, dumped))
    return dumped


def _with_model_rules(model: Any, dumped: Any) -> Any:
    model_type: Any = type(model)
    customized = _customized_fields(model_type)
    if any(_is_for_json(each.info) for each in model_type.__pydantic_decorators__.model_serializers.values()):
        return _dump(model, "json")
    if _is_root_model(model_type):
        return _dump(model, "json") if customized else _with_json_rules(model.root, dumped)
    if not isinstance(dumped, dict):
        return dumped
    members = dict(dumped)
    for name, field in _fields(model_type).items():
        key = field.serialization_alias or name
        if key in members and name in customized:
            members[key] = _dump(model, "json", include={name})[key]
        elif key in members and name in _fields_with_functions(model_type, "serializer"):
            members[key] = _serialized_field(model, name, key, members[key])
        elif key in members:
            members[key] = _with_json_rules(getattr(model, name), members[key])
    return _with_url_safe_bytes(members) if _config(model_type).get("ser_json_bytes") == "base64" else members


def _with_url_safe_bytes(value: Any) -> Any:
    if type(value) is dict:
        return {key: _with_url_safe_bytes(item) for key, item in value.items()}
    if type(value) in (list, tuple, set, frozenset):
        return type(value)(map(_with_url_safe_bytes, value))
    return UrlSafeBytes(value) if type(value) is bytes else value


def _is_plain_json(value: object) -> bool:
    if isinstance(value, dict):
        return all(map(_is_plain_json, value.values()))
    if isinstance(value, list):
        return all(map(_is_plain_json, value))
    return not isinstance(value, bytes | bytearray | datetime | Decimal | ExactNumber)


def _prepared(value: Any, target: Any, place: str) -> Any:
    """Converts the parts of a JSON value that Pydantic would misread, and leaves the rest to it."""
    if value is None or target is Any or type(value) is target:
        return value
    hint = resolve(target)
    match value:
        case _ if _is_encoded(hint):
            return value
        case _ if hint.is_union:
            return _prepared_union(value, hint, place)
        case _ if _is_root_model(hint.origin):
            return _prepared(value, _annotation(_fields(hint.origin)["root"]), place)
        case str() if hint.origin in (bytes, bytearray) or _is_pydantic_type(hint, "SecretBytes"):
            return _read_bytes(value)
        case int() | float() if hint.origin is Decimal:
            return read_scalar(value, Decimal, place)
        case _ if hint.origin is datetime or _is_pydantic_type(hint, "AwareDatetime"):
            return remote_date(value) or value
        case list() if hint.origin in COLLECTIONS or hint.is_named_tuple:
            types = dict(enumerate(hint.item_types(len(value))))
            return [
                _prepared(item, types.get(index, Any), f"{place}[{index}]")
                for index, item in enumerate(value)
            ]
        case list() if hint.origin in MAPPINGS and hint.arguments and len(value) % 2 == 0:
            return _prepared(dict(zip(value[::2], value[1::2], strict=True)), target, place)
        case dict() if hint.origin in MAPPINGS and hint.arguments:
            return {key: _prepared(item, hint.arguments[1], f"{place}.{key}") for key, item in value.items()}
        case dict() if is_model(hint.origin):
            return _prepared_model(_with_field_names(value, hint), hint, place)
        case dict() if hint.is_typed_dict or dataclasses.is_dataclass(hint.origin):
            return _prepared_members(_with_field_names(value, hint), hint, place)
    return value


def _read_bytes(text: str) -> bytes:
    """Swift's `Data` is always base64, so other text is a `String`."""
    if id(text) in swift_strings.get():
        return text.encode()
    try:
        return base64.b64decode(text, validate=True)
    except ValueError:
        return TextBytes(text.encode())


def _is_pydantic_type(hint: Hint, name: str) -> bool:
    import pydantic

    return hint.origin is getattr(pydantic, name)


def _prepared_union(value: Any, hint: Hint, place: str) -> Any:
    """Prepares the value for the valid alternative that has most of its members, as Pydantic prefers."""
    if len(hint.alternatives) == 1:
        return _prepared(value, hint.alternatives[0], place)
    if type(value) in hint.alternatives:
        return value

    def known_members(alternative: Any) -> int:
        fields = _fields(resolve(alternative).origin) if isinstance(value, dict) else {}
        return sum((field.alias or name) in value for name, field in fields.items())

    for alternative in sorted(hint.alternatives, key=known_members, reverse=True):
        with suppress(TypeError, ValueError):
            prepared = _prepared(value, alternative, place)
            _adapter(alternative).validate_python(prepared, strict=False)
            return prepared
    return value


def _with_field_names(members: dict[str, Any], hint: Hint) -> dict[str, Any]:
    """Replaces the JSON names of a dataclass, which Pydantic does not know, with the names of its fields."""
    if not dataclasses.is_dataclass(hint.origin) or _config(hint.origin).get("alias_generator"):
        return members
    names = {json_name(field): field.name for field in dataclasses.fields(hint.origin)}
    return {names.get(name, name): item for name, item in members.items()}


def _prepared_members(members: dict[str, Any], hint: Hint, place: str) -> dict[str, Any]:
    types = member_types(hint.whole)
    # The alias generator of an enclosing model also applies to this type.
    types_by_spelling = {plain_spelling(name): each for name, each in types.items()}
    result: dict[str, Any] = {}
    for name, item in members.items():
        item_type = types.get(name) or types_by_spelling.get(plain_spelling(name), Any)
        result[name] = _prepared(item, item_type, f"{place}.{name}")
    present = set(map(plain_spelling, members))
    for field in () if hint.is_typed_dict else dataclasses.fields(hint.origin):
        is_missing = plain_spelling(field.name) not in present and not has_default(field)
        if is_missing and resolve(types[field.name]).is_optional:
            result[field.name] = None
    return result


def _prepared_model(members: dict[str, Any], hint: Hint, place: str) -> dict[str, Any]:
    _adapter(hint.whole)
    own_bytes = _fields_that_decode_bytes(members, hint, place)
    return _prepared_fields(members, hint, place, skipped=own_bytes)


@lru_cache(maxsize=1024)
def _bytes_fields(model_type: Any) -> set[str]:
    return {
        name
        for name, field in _fields(model_type).items()
        if any(hint.origin is bytes for hint in _nested_hints(field.annotation))
    }


def _fields_that_decode_bytes(members: dict[str, Any], hint: Hint, place: str) -> set[str]:
    """Returns the fields that need the text of their bytes, because the model decodes it.

    Only a trial can tell a validator that decodes the text from one that checks or edits the content.
    """
    if "val_json_bytes" in _config(hint.origin):
        return _bytes_fields(hint.origin)
    candidates = _bytes_fields(hint.origin) & _fields_with_functions(hint.origin, "validator")
    if not candidates:
        return set()
    # A validator can change its argument.
    with_text = _prepared_fields(deepcopy(members), hint, place, skipped=candidates)
    try:
        trial = _validate(with_text, hint.whole)
    except Exception:
        # A validator that expects the content can fail in any way.
        return set()
    texts = set(_leaves(members, str))
    return {name for name in candidates if _encodings(getattr(trial, name)) & texts}


def _encodings(value: object) -> set[str]:
    """Returns the usual text forms of all nonempty bytes in a value."""
    encoders = (base64.b64encode, base64.urlsafe_b64encode, base64.b16encode, binascii.hexlify)
    return {encode(content).decode() for content in _leaves(value, bytes) if content for encode in encoders}


def _prepared_fields(members: dict[str, Any], hint: Hint, place: str, skipped: set[str]) -> dict[str, Any]:
    for name, field in _fields(hint.origin).items():
        # Unlike a generic model, a generic dataclass keeps its type variables in its fields.
        target = member_types(hint.whole)[name] if hint.arguments else _annotation(field)
        alias = field.validation_alias or name
        paths = [getattr(choice, "path", [choice]) for choice in getattr(alias, "choices", [alias])]
        present = [path for path in [*paths, [name]] if path[0] in members]
        if present:
            members = _prepared_at(members, present[0], Any if name in skipped else target, place)
        elif field.is_required() and resolve(target).is_optional:
            # Swift omits a property that is nil.
            members = members | {paths[0][0]: None}
    return members


def _prepared_at(value: Any, path: Sequence[Any], target: Any, place: str) -> Any:
    """Returns a copy in which the value at an alias's path is prepared, if there is one."""
    if not path:
        return _prepared(value, target, place)
    try:
        item = value[path[0]]
        copy = value.copy()
    except (AttributeError, LookupError, TypeError):
        return value
    copy[path[0]] = _prepared_at(item, path[1:], target, f"{place}.{path[0]}")
    return copy
