"""Validates a model in Pydantic's JSON mode, and supplies the forms of Swift that Pydantic does not know."""

import base64
import copy
import json
import warnings
from collections.abc import Callable, Hashable
from functools import lru_cache, partial
from typing import Any

from .core_schemas import Leaves, ModelSchema, Node, Scope, children
from .scalars import ExactNumber, RemoteDate, disguised_values, parse, remote_date

ALIAS: str = "validation_alias"
_SHAPES: bytes = bytes.maketrans(b"123456789[-", b"000000000  ")
_LONG_INTEGER: bytes = b" " + b"0" * 16
_dumps: Callable[[Any], str] = json.JSONEncoder(check_circular=False).encode


class _Slot:
    """A replaceable part of a JSON value. All missing parts are identical, which ends a recursive walk."""

    def __init__(self, container: Any = None, key: str | int = 0) -> None:
        self._container: Any = container
        self._key: str | int = key
        self.identity: Hashable = (id(container), key)

    @property
    def value(self) -> Any:
        return None if self._container is None else self._container[self._key]

    def replace(self, value: object) -> None:
        self._container[self._key] = value

    def member(self, name: str | int) -> "_Slot":
        return _Slot(self.value, name) if name in self._keys() else _Slot()

    def members(self) -> list["_Slot"]:
        return [_Slot(self.value, key) for key in self._keys()]

    def _keys(self) -> Any:
        if isinstance(self.value, list):
            return range(len(self.value))
        return self.value if isinstance(self.value, dict) else ()


class ModelReader:
    """Converts JSON values to one model type. The `bytes` in `texts` are UTF-8."""

    def __init__(self, schema: ModelSchema, target: Any, texts: Leaves) -> None:
        self._schema: ModelSchema = schema
        self._target: Any = target
        self._texts: Leaves = texts
        self._validators: dict[bool, Callable[[str], Any]] = {}

    def read(self, value: Any) -> Any:
        text = _dumps(value)
        is_extreme = (disguised_values or _may_have_remote_date(text)) and _has_extreme(value)
        try:
            return self._read_extreme(value) if is_extreme else self._validator(False)(text)
        except ValueError:
            # Pydantic has the first try, so these forms never change a value that it accepts.
            completed = _Slot([copy.deepcopy(value)])
            for node, slot in self._schema.walk(completed, ALIAS):
                self._complete(node, slot)
            if completed.value == value:
                raise
        return self._read_extreme(completed.value)

    def _read_extreme(self, value: Any) -> Any:
        """Passes long decimals and remote dates as text, because Pydantic parses numbers as `float`."""
        whole = _Slot([copy.deepcopy(value)])
        has_remote_date = False
        for node, slot in self._schema.walk(whole, ALIAS):
            if node.get("type") == "decimal" and isinstance(slot.value, ExactNumber):
                slot.replace(slot.value.digits)
            elif node.get("type") == "datetime" and remote_date(slot.value):
                slot.replace(getattr(slot.value, "digits", str(slot.value)))
                has_remote_date = True
        return self._validator(has_remote_date)(_dumps(whole.value))

    def _complete(self, node: Node, slot: _Slot) -> None:
        """Adds the members that Swift omits for nil, and turns alternating keys and values into an object."""
        value = slot.value
        if isinstance(value, dict):
            missing = {
                paths[0][0]: field
                for field, paths in self._schema.fields(node, ALIAS)
                if _is_required(field) and not any(path[0] in value for path in paths)
            }
            # If another member is missing too, the value may belong to another type of a union.
            if all(map(self._is_optional, missing.values())):
                value.update(dict.fromkeys(missing))
        elif isinstance(value, list) and "keys_schema" in node and node["keys_schema"]["type"] != "str":
            if len(value) % 2 == 0 and not any(isinstance(key, dict | list) for key in value[::2]):
                slot.replace(dict(zip(value[::2], value[1::2], strict=True)))

    def _is_optional(self, node: Node) -> bool:
        return node["type"] in ("nullable", "none") or any(
            map(self._is_optional, self._schema.alternatives(node))
        )

    def _validator(self, reads_remote_dates: bool) -> Callable[[str], Any]:
        if reads_remote_dates not in self._validators:
            from pydantic import TypeAdapter
            from pydantic_core import SchemaValidator

            adapted = self._schema.build(SchemaValidator, partial(self._adapted, reads_remote_dates))
            own = (
                getattr(self._target, "model_validate_json", None) or TypeAdapter(self._target).validate_json
            )
            self._validators[reads_remote_dates] = adapted.validate_json if adapted else own
        return self._validators[reads_remote_dates]

    def _adapted(self, reads_remote_dates: bool, node: Node, scope: Scope, original: Node) -> Node:
        match node.get("type"):
            case "bytes" if not scope.decodes_bytes and id(original) not in self._texts:
                return _validating("before", _decoded) | {"schema": node}
            case "function-after" if (
                not scope.decodes_bytes and self._schema.plain_bytes.keys() - self._texts
            ):
                watched = partial(_watched, node["function"]["function"], scope)
                return node | {"function": node["function"] | {"function": watched}}
            case "union" if any(choice["type"] == "str" for _, choice in children(original, "choices")):
                # Otherwise the content would choose between `bytes` and `str`.
                encoded = self._schema.plain_bytes.keys() - self._texts
                kept = [index for index, choice in children(original, "choices") if id(choice) not in encoded]
                return node | {"choices": [node["choices"][index] for index in kept]}
            case "datetime" if reads_remote_dates:
                choices = [_validating("plain", _remote_date), node]
                return {"type": "union", "mode": "left_to_right", "choices": choices}
            case "model" if node.get("custom_init") and self._schema.plain_bytes:
                return _validating("before", partial(self._with_bytes, original)) | {"schema": node}
        return node

    def _with_bytes(self, model: Node, arguments: Any) -> Any:
        """Decodes the bytes for a user's `__init__`, which calls the validator of its own class."""
        whole = _Slot([arguments])
        for node, slot in self._schema.walk(whole, ALIAS, model):
            scope = self._schema.plain_bytes.get(id(node))
            if scope and not scope.decodes_bytes and id(node) not in self._texts and slot.value is not None:
                slot.replace(_decoded(slot.value))
        return whole.value


reader_of: Callable[[ModelSchema, Any, Leaves], ModelReader] = lru_cache(maxsize=1024)(ModelReader)


def _validating(mode: str, function: Callable[[Any], Any]) -> Node:
    return {"type": f"function-{mode}", "function": {"type": "no-info", "function": function}}


def _is_required(field: Node) -> bool:
    is_member = field.get("type") in ("model-field", "dataclass-field", "typed-dict-field")
    return is_member and field.get("required", True) and field["schema"]["type"] != "default"


def _may_have_remote_date(text: str) -> bool:
    """Looks for the year 0 and for huge numbers, which is much faster than `_has_extreme`."""
    return '"0000-' in text or "e+" in text or _LONG_INTEGER in f" {text}".encode().translate(_SHAPES)


def _has_extreme(value: object) -> bool:
    if isinstance(value, dict | list):
        return any(map(_has_extreme, value.values() if isinstance(value, dict) else value))
    return isinstance(value, ExactNumber) or remote_date(value) is not None


def _decoded(value: object) -> object:
    if not isinstance(value, str):
        return value
    try:
        return base64.b64decode(value, validate=True)
    except ValueError:
        raise ValueError(
            "expected base64; if the field is a String in Swift, use apus.Utf8Bytes or str"
        ) from None


def _watched(validator: Callable[..., Any], scope: Scope, value: object, *info: object) -> object:
    """Warns about a validator that may decode base64 a second time."""
    result = validator(value, *info)
    if isinstance(value, bytes) and isinstance(result, bytes) and result != value:
        warnings.warn(
            f"a validator changes {scope.owner}.{scope.field} after its base64 was decoded; if it expects "
            'the text, use mode="before", and otherwise set val_json_bytes="base64"',
            stacklevel=1,
        )
    return result


def _remote_date(value: object) -> RemoteDate:
    date = remote_date(value) or remote_date(parse(str(value).encode()))
    if date is None:
        raise ValueError("the date is within the usual range")
    return date
