"""Validates a model in Pydantic's JSON mode, and supplies the forms of Swift that Pydantic does not know."""

import copy
import json
from collections.abc import Callable, Hashable
from contextlib import suppress
from contextvars import ContextVar
from functools import lru_cache, partial
from typing import Any

from .core_schemas import Leaves, ModelSchema, Node, Scope, children, is_required
from .fit import ModelFit
from .model_bytes import DECODERS
from .scalars import ExactNumber, RemoteDate, disguised_values, parse, remote_date

ALIAS: str = "validation_alias"
# Whether a `dict[str, ...]` field accepts alternating keys and values.
reads_text_pairs: ContextVar[bool] = ContextVar("reads_text_pairs", default=True)
_ARRAY_READERS: tuple[str, ...] = (
    "list",
    "tuple",
    "set",
    "frozenset",
    "deque",
    "generator",
    "named-tuple",
    "call",
    "any",
)
_dumps: Callable[[Any], str] = json.JSONEncoder(check_circular=False).encode


class Slot:
    """A replaceable part of a JSON value. All missing parts are identical, which ends a recursive walk."""

    def __init__(self, container: Any = None, key: str | int = 0) -> None:
        self._container: Any = container
        self._key: str | int = key
        self.identity: Hashable = (id(container), key)

    @property
    def value(self) -> Any:
        return None if self._container is None else self._container[self._key]

    @property
    def exists(self) -> bool:
        return self._container is not None

    def replace(self, value: object) -> None:
        self._container[self._key] = value

    def member(self, name: str | int) -> "Slot":
        return Slot(self.value, name) if name in self._keys() else Slot()

    def members(self) -> list["Slot"]:
        return [Slot(self.value, key) for key in self._keys()]

    def _keys(self) -> Any:
        if isinstance(self.value, list):
            return range(len(self.value))
        return self.value if isinstance(self.value, dict) else ()


class ModelReader:
    """Converts JSON values to one model type. The `bytes` in `texts` are UTF-8."""

    # Selects the names that the fields have in the JSON.
    _alias: str = ALIAS

    def __init__(self, schema: ModelSchema, target: Any, texts: Leaves) -> None:
        schema.check_readable(texts)
        self._schema: ModelSchema = schema
        self._target: Any = target
        self._encodings: dict[int, str | None] = {
            leaf: encoding for leaf, encoding in schema.read_encodings.items() if leaf not in texts
        }
        self._validators: dict[bool, Callable[[str], Any]] = {}

    def read(self, value: Any) -> Any:
        try:
            return self._validate(value, is_extreme=bool(disguised_values) and _has_extreme(value))
        except ValueError:
            # Pydantic has the first try, so Swift's forms never change a value that it accepts.
            completed = self._edited(value, partial(self._complete, set()))
            if completed == value and not _has_extreme(value):
                raise
        if self._schema.has_unions:
            # A member that is added for one type of a union would make that type look like the best match.
            selected = self._edited(value, partial(self._complete, set()), is_selective=True)
            if selected != completed:
                with suppress(ValueError):
                    return self._validate(selected, is_extreme=_has_extreme(selected))
        return self._validate(completed, is_extreme=_has_extreme(completed))

    def _validate(self, value: Any, *, is_extreme: bool) -> Any:
        return self._validator(is_extreme)(_dumps(self._edited(value, _keep_digits) if is_extreme else value))

    def _edited(
        self,
        value: Any,
        edit: Callable[[Node, Slot], None],
        root: Node | None = None,
        *,
        is_selective: bool = False,
    ) -> Any:
        """Returns a copy of a JSON value, after `edit` has visited each part with its schema.

        With `is_selective`, it visits only the type of a union whose fields fit best.
        """
        whole = Slot([copy.deepcopy(value)])
        fit = ModelFit(self._schema, self._alias)

        def choose(node: Node, slot: Slot) -> list[Node]:
            return fit.best_alternatives(slot.value, node)

        for node, slot in self._schema.walk(whole, self._alias, root, choose if is_selective else None):
            edit(node, slot)
        return whole.value

    def _complete(self, arrays: set[Hashable], node: Node, slot: Slot) -> None:
        """Adds the members that Swift omits for nil, and turns alternating keys and values into an object.

        `arrays` collects the slots for which a member of a union accepts an array.
        """
        value = slot.value
        if node.get("type") in ("union", "tagged-union"):
            parts = self._schema.walk(slot, self._alias, node)
            arrays.update(part.identity for each, part in parts if each.get("type") in _ARRAY_READERS)
        if isinstance(value, dict):
            missing = {
                paths[0][0]: field
                for field, paths in self._schema.fields(node, self._alias)
                if is_required(field) and not any(path[0] in value for path in paths)
            }
            # If another member is missing too, the value may belong to another type of a union.
            if all(map(self._schema.is_optional, missing.values())):
                value.update(dict.fromkeys(missing))
        elif isinstance(value, list) and "keys_schema" in node:
            prefers_array = slot.identity in arrays or not reads_text_pairs.get()
            if prefers_array and node["keys_schema"]["type"] == "str":
                return
            if len(value) % 2 == 0 and not any(isinstance(key, dict | list) for key in value[::2]):
                slot.replace(dict(zip(value[::2], value[1::2], strict=True)))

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
            case "bytes" if id(original) in self._encodings:
                return validating("before", lambda value: self._decoded(id(original), value)) | {
                    "schema": node
                }
            case "union" if any(choice["type"] == "str" for _, choice in children(original, "choices")):
                members = children(original, "choices")
                if "val_json_bytes" in scope.config:
                    # Pydantic decodes these bytes itself, and a validator would lower their priority.
                    choices = [
                        choice if choice["type"] == "bytes" else node["choices"][index]
                        for index, choice in members
                    ]
                    return node | {"choices": choices}
                # Otherwise the content would choose between `bytes` and `str`.
                kept = [index for index, choice in members if id(choice) not in self._encodings]
                return node | {"choices": [node["choices"][index] for index in kept]}
            case "datetime" if reads_remote_dates:
                choices = [validating("plain", _remote_date), node]
                return {"type": "union", "choices": choices}
            case "model" if node.get("custom_init") and self._encodings:
                # A user's `__init__` calls the validator of its own class.
                decode = partial(self._edited, edit=self._decode, root=original)
                return validating("before", decode) | {"schema": node}
        return node

    def _decode(self, node: Node, slot: Slot) -> None:
        if id(node) in self._encodings and slot.value is not None:
            slot.replace(self._decoded(id(node), slot.value))

    def _decoded(self, leaf: int, value: object) -> object:
        return DECODERS[self._encodings[leaf]](value) if isinstance(value, str) else value


reader_of: Callable[[ModelSchema, Any, Leaves], ModelReader] = lru_cache(maxsize=1024)(ModelReader)


def validating(mode: str, function: Callable[[Any], Any]) -> Node:
    return {"type": f"function-{mode}", "function": {"type": "no-info", "function": function}}


def _has_extreme(value: object) -> bool:
    if isinstance(value, dict | list):
        return any(map(_has_extreme, value.values() if isinstance(value, dict) else value))
    return isinstance(value, ExactNumber) or remote_date(value) is not None


def _keep_digits(node: Node, slot: Slot) -> None:
    """Passes long decimals and remote dates as text, because Pydantic parses numbers as `float`."""
    if node.get("type") == "decimal" and isinstance(slot.value, ExactNumber):
        slot.replace(slot.value.digits)
    elif node.get("type") == "datetime" and remote_date(slot.value):
        slot.replace(getattr(slot.value, "digits", str(slot.value)))


def _remote_date(value: object) -> RemoteDate:
    date = remote_date(value) or remote_date(parse(str(value).encode()))
    if date is None:
        raise ValueError("the date is within the usual range")
    return date
