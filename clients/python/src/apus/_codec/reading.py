"""Converts parsed JSON to the type that the caller has asked for."""

import dataclasses
import json
from collections import OrderedDict
from contextlib import suppress
from contextvars import ContextVar
from enum import Enum
from typing import Any, Literal
from uuid import UUID

from .checkpoint_reading import checkpoint_reader_of
from .core_schemas import NO_LEAVES, WRITTEN_ALIAS, Leaves, is_model, schema_of
from .fit import fit_of, is_certain
from .hints import COLLECTIONS, MAPPINGS, Hint, has_default, json_name, member_types, resolve
from .model_reading import ALIAS, reader_of, reads_text_pairs
from .scalars import EXACT_FORM, SCALARS, Pairs, mismatch, parse, read_scalar
from .writing import encode_checkpoint

is_reading_checkpoint: ContextVar[bool] = ContextVar("is_reading_checkpoint", default=False)


def read(value: Any, target: Any, place: str) -> Any:
    """Raises a `TypeError` or a `ValueError` that names the place of a mismatch."""
    if target is Any or type(value) is target:
        return value
    hint = resolve(target)
    if hint.origin is Any:
        return value
    if hint.is_union:
        return _read_union(value, hint, place)
    if is_model(hint.origin):
        return _read_model(value, hint.whole)
    if hasattr(hint.origin, "model_validate_json"):
        return hint.origin.model_validate_json(json.dumps(value))
    if hint.origin in SCALARS:
        return read_scalar(value, hint.origin, place)
    match value:
        case _ if hint.origin is Literal:
            for constant in hint.arguments:
                if value == (constant.value if isinstance(constant, Enum) else constant):
                    return constant
        case _ if hint.is_subclass(Enum):
            try:
                return hint.origin(value)
            except ValueError:
                raise ValueError(mismatch(value, target, place)) from None
        case dict() if dataclasses.is_dataclass(hint.origin):
            return _read_dataclass(value, hint, place)
        case dict() | list() if hint.origin in MAPPINGS:
            return _read_mapping(value, hint, place)
        case dict() if hint.is_typed_dict:
            # Members may be missing or extra, as in a state from an earlier release.
            types = member_types(hint.whole)
            return {name: read(item, types.get(name, Any), f"{place}.{name}") for name, item in value.items()}
        case dict() if hint.is_subclass(dict):
            return value
        case list() if hint.origin in COLLECTIONS or hint.is_named_tuple:
            return _read_items(value, hint, place)
        case float() if hint.origin is float:
            return value
        case _ if type(value) is int and hint.origin is float:
            return float(value)
        case _ if type(value) is hint.origin:
            return value
    raise TypeError(mismatch(value, target, place))


def _read_model(value: Any, target: Any) -> Any:
    is_checkpoint = is_reading_checkpoint.get()
    schema = schema_of(target, is_checkpoint=is_checkpoint)
    texts: Leaves = NO_LEAVES
    if is_checkpoint:
        if isinstance(value, dict) and EXACT_FORM in value:
            value = value[EXACT_FORM]
        elif hasattr(target, "model_dump"):
            texts = frozenset(schema.plain_bytes)
        return checkpoint_reader_of(schema, target, texts).read(value)
    return reader_of(schema, target, texts).read(value)


def _read_union(value: Any, hint: Hint, place: str) -> Any:
    if not isinstance(value, str | dict | list) and type(value) in hint.arguments:
        return value
    alternatives = hint.alternatives
    if isinstance(value, dict) and len(alternatives) > 1:
        alternatives = sorted(alternatives, key=lambda each: not _is_case_of(value, resolve(each)))
    if isinstance(value, str) and str in alternatives and value.count("-") != 4:
        # `UUID` accepts any 32 digits, but Swift always writes hyphens.
        alternatives = [each for each in alternatives if each is not UUID]
    if len(alternatives) > 1 and isinstance(value, dict | list) and reads_text_pairs.get():
        # An alternative that accepts a list has priority over a model that converts it to a dictionary.
        token = reads_text_pairs.set(False)
        try:
            with suppress(TypeError):
                return _read_best(value, alternatives, place)
        finally:
            reads_text_pairs.reset(token)
    return _read_best(value, alternatives, place)


def _read_best(value: Any, alternatives: list[Any], place: str) -> Any:
    problems: list[str] = []
    for index, alternative in enumerate(alternatives):
        try:
            result = read(value, alternative, place)
        except (TypeError, ValueError) as error:
            problems.append(str(error))
            continue
        for better in _better_alternatives(value, alternative, alternatives[index + 1 :]):
            with suppress(TypeError, ValueError):
                return read(value, better, place)
        return result
    raise TypeError(", and ".join(problems))


def _better_alternatives(value: Any, accepted: Any, others: list[Any]) -> list[Any]:
    """Returns the types whose fields fit the value better than those of `accepted`, best first."""
    if not others or not isinstance(value, dict | list):
        return []
    alias = WRITTEN_ALIAS if is_reading_checkpoint.get() else ALIAS
    if is_certain(value, accepted, alias):
        return []
    accepted_fit = fit_of(value, accepted, alias)
    candidates = [(fit_of(value, each, alias), each) for each in others]
    candidates.sort(key=lambda candidate: (candidate[0].objects == 0, candidate[0].loss))
    return [each for fit, each in candidates if fit.improves_on(accepted_fit)]


def _is_case_of(members: dict[str, Any], hint: Hint) -> bool:
    """Whether an alternative deserves priority, because an earlier one might drop some members."""
    if dataclasses.is_dataclass(hint.origin):
        return members.keys() <= set(map(json_name, dataclasses.fields(hint.origin)))
    # Each case of a Swift enum is a `TypedDict` with one member, which has the name of the case.
    return hint.is_typed_dict and hint.origin.__required_keys__ <= members.keys()


def _read_items(values: list[Any], hint: Hint, place: str) -> Any:
    types = hint.item_types(len(values))
    if len(types) != len(values):
        raise TypeError(f"{place} has {len(values)} items, not {len(types)}")
    items = [read(item, types[index], f"{place}[{index}]") for index, item in enumerate(values)]
    return hint.origin(*items) if hint.is_named_tuple else COLLECTIONS[hint.origin](items)


def _read_mapping(value: dict[str, Any] | list[Any], hint: Hint, place: str) -> dict[Any, Any]:
    key_type, item_type = hint.arguments or (str, Any)
    result: dict[Any, Any]
    if isinstance(value, dict):
        result = OrderedDict() if hint.origin is OrderedDict else {}
        entries = [(_read_key(name, key_type, place), item) for name, item in value.items()]
    elif key_type not in (str, Any) and len(value) % 2 == 0:
        result = Pairs()
        keys = [read(key, key_type, f"a key of {place}") for key in value[::2]]
        entries = list(zip(keys, value[1::2], strict=True))
    else:
        raise TypeError(mismatch(value, hint.whole, place))
    for key, item in entries:
        if key in result:
            raise ValueError(f"{place} has the key {key!r} twice")
        result[key] = read(item, item_type, f"{place}.{key}")
    return result


def _read_key(name: str, target: Any, place: str) -> Any:
    """Reads a member's name as text, or else as the number or Boolean that it spells."""
    try:
        return read(name, target, f"a key of {place}")
    except (TypeError, ValueError):
        with suppress(TypeError, ValueError):
            return int(name) if target is int else read(parse(name.encode()), target, place)
        raise


def _read_dataclass(members: dict[str, Any], hint: Hint, place: str) -> Any:
    """Ignores unknown members, so that the actor's type can gain properties."""
    types = member_types(hint.whole)
    values: dict[str, Any] = {}
    for field in dataclasses.fields(hint.origin):
        name = json_name(field)
        if not field.init or (name not in members and has_default(field)):
            continue
        # Swift omits a property that is nil.
        if name not in members and not resolve(types[field.name]).is_optional:
            raise TypeError(f"{place} has no member {name!r}")
        values[field.name] = read(members.get(name), types[field.name], f"{place}.{name}")
    result = hint.origin(**values)
    if is_reading_checkpoint.get():
        _restore_assigned_fields(result, members, types, place)
    return result


def _restore_assigned_fields(result: Any, members: dict[str, Any], types: dict[str, Any], place: str) -> None:
    """Sets each field with `init=False`, unless the initializer has already derived the saved value."""
    for field in dataclasses.fields(result):
        name = json_name(field)
        if field.init or name not in members:
            continue
        # Such a field can be a read-only property, or have a type that JSON cannot be converted to.
        with suppress(AttributeError, TypeError, ValueError):
            is_set = hasattr(result, field.name)
            if not is_set or parse(encode_checkpoint(getattr(result, field.name))) != members[name]:
                saved = read(members[name], types[field.name], f"{place}.{name}")
                object.__setattr__(result, field.name, saved)
