"""Reads a model from its own dump, which can differ from the input that its validation expects.

The reader bridges the difference, because stored checkpoints and `Job.checkpoint` have the dumped form.
"""

import copy
import json
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache, partial
from typing import Any, TypeAlias

from .core_schemas import (
    WRITTEN_ALIAS,
    Leaves,
    ModelSchema,
    Node,
    Scope,
    alias_paths,
    children,
    field_name,
    has_fields,
)
from .model_reading import ALIAS, ModelReader, Slot, reader_of, validating

Path: TypeAlias = list[Any]

# No attribute can have a name with this prefix.
_IGNORED_PREFIX: str = "apus:ignored:"


class CheckpointReader(ModelReader):
    """Also accepts serialization aliases, computed fields, and the parsed content of `Json` fields."""

    _alias: str = WRITTEN_ALIAS

    def __init__(self, schema: ModelSchema, target: Any, texts: Leaves) -> None:
        from pydantic import BaseModel

        super().__init__(schema, target, texts)
        self._input_reader: ModelReader = reader_of(schema, target, texts)
        parser = next((each for each in target.__mro__ if "model_validate_json" in vars(each)), BaseModel)
        self._has_own_parser: bool = parser is not BaseModel

    def read(self, value: Any) -> Any:
        try:
            if self._has_own_parser:
                return self._input_reader.read(self._as_input(self._schema.root, value))
            return super().read(value)
        except (LookupError, TypeError, ValueError):
            # The job may have saved the model's input, or the user's code may expect the dumped names.
            with suppress(ValueError):
                return self._input_reader.read(value)
            raise

    def _adapted(self, reads_remote_dates: bool, node: Node, scope: Scope, original: Node) -> Node:
        if node.get("config", {}).get("validate_by_alias") is False:
            node = node | {"config": node["config"] | {"validate_by_alias": True}}
        match node.get("type"):
            case _ if has_fields(node):
                return _ignoring_computed_fields(self._with_written_names(node, original), scope)
            case "json":
                return validating("before", _json_text) | {"schema": node}
            case "tagged-union" if not callable(node["discriminator"]):
                return self._with_written_tags(node, original)
            case "model" if node.get("custom_init"):
                # A user's `__init__` calls the validator of its own class, so the value has to change.
                return validating("before", partial(self._init_arguments, original)) | {"schema": node}
        return super()._adapted(reads_remote_dates, node, scope, original)

    def _names(self, node: Node) -> list[tuple[Node, str, list[Path]]]:
        """Lists each field with its name in a dump, and the paths that its validation reads."""
        fields = zip(self._schema.fields(node, WRITTEN_ALIAS), self._schema.fields(node, ALIAS), strict=True)
        names = []
        for (field, written), (_, paths) in fields:
            if id(field) in self._schema.ignored_aliases:
                paths = [[self._schema.plain_names[id(field)]]]
            names.append((field, written[0][0], paths))
        return names

    def _with_written_names(self, node: Node, original: Node) -> Node:
        names = self._names(original)
        dumped = {written for field, written, _ in names if not field.get("serialization_exclude")}
        fields = node["fields"].copy()
        # The computed fields are last in `names`.
        for (index, field), (_, written, paths) in zip(children(node, "fields"), names, strict=False):
            if not field.get("serialization_exclude") and paths != [[written]]:
                # A path into a dumped member would read another field, or only a part of this one.
                paths = [*(path for path in paths if path[0] not in dumped), [written]]
            if paths != alias_paths(field.get(ALIAS) or field_name(field, index)):
                fields[index] = field | {ALIAS: paths}
        return node | {"fields": fields}

    def _with_written_tags(self, node: Node, original: Node) -> Node:
        tags = alias_paths(node["discriminator"])
        added: list[Path] = []
        whole = Slot([None])
        for part, slot in self._schema.walk(whole, ALIAS, original):
            if slot is whole and has_fields(part):
                added += [[written] for _, written, paths in self._names(part) if paths[0] in tags]
        return node | {"discriminator": tags + added}

    def _init_arguments(self, model: Node, value: Any) -> Any:
        return self._as_input(model, self._edited(value, self._decode, model, is_selective=True))

    def _as_input(self, root: Node, value: Any) -> Any:
        parts: list[tuple[Node, Slot]] = []
        result = self._edited(value, lambda *part: parts.append(part), root, is_selective=True)
        saved = {slot.identity: copy.deepcopy(slot.value) for node, slot in parts if _mapping_choice(node)}
        # Inner parts change first, while their containers still have the dumped names.
        for node, slot in reversed(parts):
            if node["type"] == "json" and slot.exists:
                slot.replace(_json_text(slot.value))
            elif has_fields(node) and isinstance(slot.value, dict):
                self._rename(slot.value, node)
            elif (mapping := _mapping_choice(node)) and self._reads_as_mapping(node, slot.value):
                slot.replace(self._as_input(mapping, saved[slot.identity]))
        return result

    def _reads_as_mapping(self, union: Node, value: object) -> bool:
        """Whether Pydantic prefers the union's dictionary, whose keys must not be renamed for a model."""
        from pydantic_core import SchemaValidator

        definitions = self._schema.root.get("definitions", [])
        # A named alias is also one of the definitions, which must be unique.
        union = {key: part for key, part in union.items() if key != "ref"}
        schema: Any = {"type": "definitions", "schema": union, "definitions": definitions}
        with suppress(ValueError):
            return isinstance(value, dict) and type(SchemaValidator(schema).validate_python(value)) is dict
        return False

    def _rename(self, members: dict[str, Any], node: Node) -> None:
        names = self._names(node)
        values = {written: members.pop(written) for _, written, _ in names if written in members}
        for field, written, paths in names:
            if field["type"] == "dataclass-field" and ALIAS not in field:
                # The class's own validator does not know the JSON names of dataclasses.
                paths = [[field["name"]]]
            if written in values and field["type"] != "computed-field":
                _inserted(members, [written] if [written] in paths else paths[0], values[written])


checkpoint_reader_of: Callable[[ModelSchema, Any, Leaves], ModelReader]
checkpoint_reader_of = lru_cache(maxsize=1024)(CheckpointReader)


def _mapping_choice(node: Node) -> Node | None:
    """Returns the member of a union that accepts an object with any keys."""
    return next(
        (choice for _, choice in children(node, "choices") if choice["type"] in ("dict", "any")), None
    )


def _ignoring_computed_fields(node: Node, scope: Scope) -> Node:
    """Reads them into temporary fields. Removing the members first would leave Pydantic's JSON mode."""
    names = [field.get("alias") or field["property_name"] for _, field in children(node, "computed_fields")]
    if not names or scope.config.get("extra_fields_behavior", "ignore") == "ignore":
        return node
    fields = node["fields"].copy()
    for name in names:
        field = {"schema": {"type": "default", "schema": {"type": "any"}, "default": None}, ALIAS: name}
        if isinstance(fields, list):
            fields.append(
                field | {"type": "dataclass-field", "name": _IGNORED_PREFIX + name, "kw_only": True}
            )
        else:
            fields[_IGNORED_PREFIX + name] = field | {"type": "model-field"}

    def discard(result: Any) -> Any:
        for name in names:
            values = result if node["type"] == "typed-dict" else result[0]
            del values[_IGNORED_PREFIX + name]
            if node["type"] == "model-fields":
                _, _, fields_set = result
                fields_set.discard(_IGNORED_PREFIX + name)
        return result

    return validating("after", discard) | {"schema": node | {"fields": fields}}


def _json_text(value: object) -> str:
    """A string is already JSON text, because a checkpoint quotes the content of `Json` if it is a string."""
    return value if isinstance(value, str) else json.dumps(value)


def _inserted(container: Any, path: Path, value: object) -> Any:
    """Returns the container with the value at the path. Creates the missing objects and arrays."""
    if not path:
        return value
    step, *rest = path
    if isinstance(step, str):
        container = {} if container is None else container
        container.setdefault(step, None)
    else:
        container = [] if container is None else container
        container += [None] * (max(step + 1, -step) - len(container))
    container[step] = _inserted(container[step], rest, value)
    return container
