"""Dumps a model in Pydantic's JSON mode. Only the leaves that have no serializer of the user are adapted."""

import copy
import dataclasses
import json
import math
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Set, ValuesView
from contextvars import ContextVar
from datetime import UTC, datetime
from enum import Enum
from functools import lru_cache, partial
from itertools import repeat
from typing import Any, TypeAlias

from .core_schemas import (
    NO_LEAVES,
    UNTYPED,
    Leaves,
    ModelSchema,
    Node,
    Scope,
    bytes_leaves,
    is_model,
    schema_of,
)
from .hints import dataclass_members
from .model_bytes import ENCODERS, bytes_in
from .scalars import (
    NUMBER_PREFIX,
    REJECTION_PREFIX,
    USUAL_OFFSETS,
    ExactNumber,
    RemoteDate,
    array_items,
    number_placeholder,
    rejection_placeholder,
)

Function: TypeAlias = Callable[..., Any]

SECRET_ADVICE: str = "would arrive as asterisks; send its get_secret_value(), or exclude it"
_ITERATOR_ADVICE: str = "is an iterator, which can be read only once; use a list"
_UNCHANGED: frozenset[type] = frozenset({str, int, bool, type(None)})
_SCALARS: frozenset[type] = _UNCHANGED | {float}

# Collects the fields whose `datetime` has no time zone. A wrap serializer could cut up a placeholder.
# A checkpoint collects none, because only Python reads it.
naive_fields: ContextVar[list[str] | None] = ContextVar("naive_fields", default=None)


def dump_model(model: Any, schema: ModelSchema, texts: Leaves = NO_LEAVES) -> Any:
    return dumper(schema, model.__class__, texts)(model)


@lru_cache(maxsize=1024)
def dumper(schema: ModelSchema, model_type: Any, texts: Leaves) -> Function:
    """Returns the function that converts a model to a JSON value. The `bytes` in `texts` stay UTF-8."""
    dump: Function = _adapted_dumper(schema, model_type, texts)
    if not schema.may_hold_iterators:
        return dump

    def dump_without_iterators(model: Any) -> Any:
        # A serializer or a computed field could consume the iterator, and leave it empty for a second dump.
        if field := _iterator_field(model):
            return rejection_placeholder(f"has the field {field}, whose value {_ITERATOR_ADVICE}", TypeError)
        return dump(model)

    return dump_without_iterators


def _iterator_field(model: object) -> str | None:
    """Returns the name of a field that holds an iterator, at any depth."""
    pending: list[tuple[str, Any]] = [("", model)]
    visited: set[int] = set()
    while pending:
        field, value = pending.pop()
        if id(value) in visited:
            continue
        visited.add(id(value))
        parts: Iterable[tuple[str, Any]] = ()
        if is_model(type(value)) or dataclasses.is_dataclass(type(value)):
            parts = [(f"{type(value).__name__}.{name}", item) for name, item in _fields(value).items()]
        elif isinstance(value, dict | list | tuple | set | frozenset | deque):
            parts = zip(repeat(field), value.values() if isinstance(value, dict) else value)
        elif isinstance(value, Iterator):
            return field
        pending += [part for part in parts if type(part[1]) not in _SCALARS]
    return None


def _fields(value: Any) -> dict[str, Any]:
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    extras: dict[str, Any] = getattr(value, "__pydantic_extra__", None) or {}
    return {**vars(value), **extras}


def _adapted_dumper(schema: ModelSchema, model_type: Any, texts: Leaves) -> Function:
    from pydantic import BaseModel
    from pydantic_core import SchemaSerializer

    serializer = (
        schema.build(SchemaSerializer, partial(_adapted, texts)) or model_type.__pydantic_serializer__
    )
    if getattr(model_type, "model_dump", None) in (None, BaseModel.model_dump):
        return lambda model: serializer.to_python(model, mode="json", by_alias=True)
    if serializer is model_type.__pydantic_serializer__:
        return lambda model: copy.copy(model).model_dump(mode="json", by_alias=True)

    def serialize_original(twin: Any, handler: Function) -> Any:
        model = copy.copy(twin)
        del vars(model)["__pydantic_serializer__"]
        return handler(model)

    def wrapping(root: Node, config: Any) -> Any:
        wrapper = {"type": "function-wrap", "function": serialize_original, "schema": root}
        node: Any = {"type": "any", "serialization": wrapper}
        return SchemaSerializer(node, config)

    # The functions of `pydantic_core` accept only a real serializer.
    stand_in = schema.build(wrapping, partial(_adapted, texts))

    def call_override(model: Any) -> Any:
        # The user's `model_dump` runs on a copy, on which the inherited method finds the adapted serializer.
        twin = copy.copy(model)
        vars(twin)["__pydantic_serializer__"] = stand_in
        return twin.model_dump(mode="json", by_alias=True)

    return call_override


def _adapted(texts: Leaves, node: Node, scope: Scope, original: Node) -> Node:
    leaves = bytes_leaves(original)
    is_text = bool(leaves) and leaves <= texts
    encodes_bytes = not is_text and "ser_json_bytes" not in scope.config
    leaf = _Leaf(scope, encodes_bytes)
    own = node.pop("serialization", None)
    match own:
        case None:
            return leaf.adapted(node)
        case {"type": "any"}:
            own = _plain(leaf.untyped)
        case {"type": "to-string"}:
            own = own | _plain(leaf.around(str, is_typed=True))
        case {"function": function}:
            if own["type"] == "function-wrap":
                own.setdefault("schema", leaf.adapted(node))
            is_typed = own.get("return_schema", {}).get("type", "any") != "any"
            own["function"] = leaf.around(function, is_typed=is_typed)
    return node | {"serialization": own}


def _plain(function: Function) -> Node:
    return {"type": "function-plain", "function": function}


def _mismatch(value: object) -> Exception:
    """Returns the error after which Pydantic tries the next member of a union."""
    from pydantic_core import PydanticSerializationUnexpectedValue

    return PydanticSerializationUnexpectedValue(f"unexpected value of type {type(value).__name__}")


class _Serialized(bytes):
    """Bytes that a serializer has already converted, and that are written as text."""


def _marked(result: Any, is_final: Callable[[bytes], bool]) -> Any:
    if type(result) is dict:
        return {key: _marked(item, is_final) for key, item in result.items()}
    if type(result) in (list, tuple, set, frozenset):
        return type(result)(_marked(item, is_final) for item in result)
    return _Serialized(result) if isinstance(result, bytes) and is_final(result) else result


@dataclasses.dataclass(frozen=True)
class _Leaf:
    """The conversions for one node of a schema. Pydantic serializes their results."""

    scope: Scope
    encodes_bytes: bool

    def adapted(self, node: Node) -> Node:
        config = self.scope.config
        has_iso_dates = config.get("ser_json_temporal", "iso8601") == "iso8601"
        match node.get("type"):
            case "bytes" if self.encodes_bytes:
                serializer = _plain(self.encoded)
            case "enum" | "literal" if self.encodes_bytes and _has_bytes_constant(node):
                serializer = _plain(partial(self.constant, _constants(node)))
            case "datetime" if has_iso_dates and node.get("tz_constraint") != "naive":
                serializer = _plain(self.date)
            case "json" if self.scope.is_checkpoint:
                serializer = {"type": "function-wrap", "function": _quoted_if_text, "info_arg": True}
            case "generator":
                serializer = _plain(_reject_iterator)
            case "set" | "frozenset":
                items = {
                    "type": "list",
                    "items_schema": node.get("items_schema") or self.adapted({"type": "any"}),
                }
                serializer = _plain(_sorted) | {"return_schema": items}
            case "model" | "dataclass" if config.get("polymorphic_serialization"):
                # Pydantic would use the subclass's own serializer.
                node = node | {"config": config | {"polymorphic_serialization": False}}
                serializer = {"type": "function-wrap", "function": partial(self.polymorphic, node["cls"])}
            case "model-fields" | "typed-dict" if config.get("extra_fields_behavior") == "allow":
                return {"extras_schema": self.adapted({"type": "any"})} | node
            case "list" if "items_schema" not in node:
                return node | {"items_schema": self.adapted({"type": "any"})}
            case "dict" if "values_schema" not in node:
                return node | {"values_schema": self.adapted({"type": "any"})}
            case kind if kind in UNTYPED:
                serializer = _plain(self.untyped)
            case _:
                return node
        return node | {"serialization": serializer}

    def around(self, function: Function, *, is_typed: bool) -> Function:
        """Keeps a serializer's result, except a mask. Bytes that it only passes on follow the usual rules."""

        def serialize(*arguments: Any) -> Any:
            result = function(*arguments)
            if type(result) in _UNCHANGED:
                is_mask = type(result) is str and _is_mask(result, arguments)
                return rejection_placeholder(SECRET_ADVICE, TypeError) if is_mask else result
            received: set[int] = set()

            def is_final(content: bytes) -> bool:
                if not received:
                    received.update(map(id, [arguments, *bytes_in(arguments)]))
                return not self.encodes_bytes or id(content) not in received

            result = _marked(result, is_final)
            return result if is_typed else self.untyped(result)

        return serialize

    def encoded(self, value: object) -> str:
        if isinstance(value, _Serialized):
            return value.decode()
        if not isinstance(value, bytes | bytearray | memoryview):
            raise _mismatch(value)
        return ENCODERS[self.scope.write_encoding](bytes(value))

    def constant(self, constants: list[Any], value: object) -> object:
        if value not in constants:
            raise _mismatch(value)
        return self.untyped(value)

    def date(self, value: Any) -> object:
        if type(value) is datetime and value.utcoffset() in USUAL_OFFSETS:
            return value
        if not isinstance(value, datetime):
            raise _mismatch(value)
        if isinstance(value, RemoteDate) and value.original is not None:
            return self.untyped(value.original)
        if value.utcoffset() is not None:
            return value if value.utcoffset() in USUAL_OFFSETS else value.astimezone(UTC)
        if (fields := naive_fields.get()) is not None:
            fields.append(self.scope.name)
        return value

    def untyped(self, value: Any) -> object:
        if type(value) in _UNCHANGED:
            return value
        match value:
            case ExactNumber():
                return number_placeholder(value.digits)
            case float() if not math.isfinite(value):
                return rejection_placeholder(f"is {value}, which JSON cannot represent")
            case float():
                return float(value)
            case dict():
                return {self._key(key): self.untyped(item) for key, item in value.items()}
            case list() | tuple() | deque() | range() | ValuesView():
                return list(map(self.untyped, value))
            case Set():
                return self.untyped(sorted(value, key=repr))
            case Enum(value=bytes(content)):
                return self.untyped(content)
            case bytes() | bytearray() | memoryview() if self.encodes_bytes:
                return self.encoded(value)
            case datetime():
                return self.date(value)
            case _ if is_model(type(value)):
                return self.model(value)
            case _ if dataclasses.is_dataclass(type(value)):
                return self.untyped(dataclass_members(value))
            case Iterator():
                return _reject_iterator(value)
            case Mapping():
                return self.untyped(dict(value))
            case _ if hasattr(value, "get_secret_value"):
                return rejection_placeholder(SECRET_ADVICE, TypeError)
            case _ if hasattr(value, "tolist"):
                return self.untyped(array_items(value))
        return value

    def polymorphic(self, declared: type, value: object, handler: Function) -> Any:
        is_subclass = isinstance(value, declared) and type(value) is not declared
        return self.model(value) if is_subclass and is_model(type(value)) else handler(value)

    def model(self, value: object) -> Any:
        return dump_model(value, schema_of(type(value), is_checkpoint=self.scope.is_checkpoint))

    def _key(self, key: object) -> object:
        return key if isinstance(key, str | tuple) else self.untyped(key)


def _quoted_if_text(value: object, handler: Function, info: Any) -> object:
    """The reader of a `Json` field could not otherwise distinguish the string "7" from the JSON of 7."""
    content = handler(value)
    is_text = isinstance(content, str) and not content.startswith((NUMBER_PREFIX, REJECTION_PREFIX))
    return json.dumps(content, ensure_ascii=False) if is_text and not info.round_trip else content


def _constants(node: Node) -> list[Any]:
    return list(node.get("members") or node.get("expected", ()))


def _has_bytes_constant(node: Node) -> bool:
    return any(isinstance(getattr(each, "value", each), bytes) for each in _constants(node))


def _is_mask(text: str, arguments: tuple[Any, ...]) -> bool:
    for value in arguments:
        if hasattr(type(value), "get_secret_value"):
            return bool(text) and text in (str(value), "*" * 10) and text != value.get_secret_value()
    return False


def _reject_iterator(items: object) -> str:
    if not isinstance(items, Iterator):
        raise _mismatch(items)
    return rejection_placeholder(_ITERATOR_ADVICE, TypeError)


def _sorted(items: object) -> list[Any]:
    """A repeated request must have the same bytes, also in another process."""
    if not isinstance(items, set | frozenset):
        raise _mismatch(items)
    return sorted(items, key=repr)
