"""Inspects and copies the core schemas from which Pydantic builds its serializers and validators."""

import dataclasses
import threading
from collections.abc import Callable, Hashable, Iterable, Iterator
from functools import lru_cache, partial
from typing import Any, Protocol, Self, TypeAlias, TypeVar

from .hints import json_name
from .model_bytes import ENCODING_KEY

Node: TypeAlias = dict[str, Any]
# Some `bytes` nodes of a model's schema, by their `id`.
Leaves: TypeAlias = frozenset[int]
NO_LEAVES: Leaves = frozenset()
WRITTEN_ALIAS: str = "serialization_alias"
# Pydantic serializes the values of these nodes according to their class.
UNTYPED: tuple[str, ...] = ("any", "function-plain", "is-instance", "call")

_FIELDS: tuple[str, ...] = ("fields", "computed_fields", "arguments_schema")
_ITEMS: tuple[str, ...] = ("items_schema", "values_schema")
# These children describe the same JSON value as their parent.
_INNER: tuple[str, ...] = (
    "schema",
    "return_schema",
    "choices",
    "steps",
    "lax_schema",
    "strict_schema",
    "json_schema",
)
_CHILDREN: tuple[str, ...] = (*_FIELDS, *_ITEMS, *_INNER, "keys_schema", "extras_schema", "definitions")
_building: threading.Lock = threading.Lock()


def is_model(target: object) -> bool:
    return isinstance(target, type) and "__pydantic_validator__" in vars(target)


@dataclasses.dataclass(frozen=True)
class Scope:
    """The settings that a node inherits from its class and its field."""

    config: Node
    owner: str
    # A checkpoint is read as it was written, so an encoding for one direction applies to both.
    is_checkpoint: bool
    field: str = "root"
    has_serializer: bool = False

    @property
    def name(self) -> str:
        return f"{self.owner}.{self.field}"

    @property
    def read_encoding(self) -> str | None:
        default = self.config.get("ser_json_bytes") if self.is_checkpoint else None
        return self.config.get("val_json_bytes") or default

    @property
    def write_encoding(self) -> str | None:
        default = self.config.get("val_json_bytes") if self.is_checkpoint else None
        return self.config.get("ser_json_bytes") or default

    def of_field(self, name: str) -> "Scope":
        return Scope(self.config, self.owner, self.is_checkpoint, name)

    def entering(self, node: Node) -> "Scope":
        if node.get("type") in ("model", "dataclass", "typed-dict"):
            config = node.get("config", self.config)
            # Before Pydantic 2.9, the schema omits this setting.
            if encoding := getattr(node.get("cls"), "model_config", {}).get("val_json_bytes"):
                config = config | {"val_json_bytes": encoding}
            return Scope(config, getattr(node.get("cls"), "__name__", self.owner), self.is_checkpoint)
        serializer = node.get("serialization", {})
        # The serializer of `SecretBytes` only masks it.
        is_mask = "_serialize_secret" in getattr(serializer.get("function"), "__name__", "")
        is_plain = serializer.get("type") == "function-plain" and not is_mask
        return dataclasses.replace(self, has_serializer=True) if is_plain else self


class Position(Protocol):
    """A part of a JSON value."""

    identity: Hashable

    def member(self, name: str | int) -> Self: ...
    def members(self) -> Iterable[Self]: ...


Place = TypeVar("Place", bound=Position)
# Receives a copy of a node whose children are rewritten, its scope and the original. Returns the replacement.
Change: TypeAlias = Callable[[Node, Scope, Node], Node]


class ModelSchema:
    """The core schema of a Pydantic model or dataclass. The user's class and its schema stay unchanged."""

    def __init__(self, target: Any, *, is_checkpoint: bool = False) -> None:
        from pydantic import TypeAdapter

        # A model that names a later class has unresolved fields until it is rebuilt.
        if hasattr(target, "model_rebuild"):
            target.model_rebuild(raise_errors=False)
        self.root: Node = dict(TypeAdapter(target).core_schema)
        self._definitions: dict[str, Node] = {each["ref"]: each for each in self.root.get("definitions", ())}
        top = self.root
        while "config" not in top and (inner := top.get("schema") or self._referent(top)):
            top = inner
        self._scope: Scope = Scope(top.get("config", {}), target.__name__, is_checkpoint)
        self._classes: set[Any] = set()
        self.has_unions: bool = False
        self.may_hold_iterators: bool = False
        # The names of the dataclass fields that have `metadata={"json": ...}`, by the `id` of their node.
        self._json_names: dict[int, str] = {}
        # The names of the fields that validation accepts without their alias, by the `id` of their node.
        self.plain_names: dict[int, str] = {}
        # Those of these fields whose alias it does not accept.
        self.ignored_aliases: set[int] = set()
        # The `bytes` nodes that lack a configured encoding in some direction, by their `id`.
        self.plain_bytes: dict[int, Scope] = {}
        # The encoding of each `bytes` node that no validator decodes.
        self.read_encodings: dict[int, str | None] = {}
        # The field of each `bytes` node whose validator could expect either the text or the decoded content.
        self._ambiguous_bytes: dict[int, str] = {}
        self._rewritten(self.root, self._scope, self._record)
        for only_written in self.read_encodings.keys() - bytes_leaves(self.root):
            del self.read_encodings[only_written]

    def check_readable(self, texts: Leaves = NO_LEAVES) -> None:
        """Raises `TypeError` if a field needs `val_json_bytes`. The `bytes` in `texts` are not decoded."""
        for leaf, name in self._ambiguous_bytes.items():
            if leaf in self.read_encodings and leaf not in texts:
                raise TypeError(
                    f'{name} has a validator for its bytes; set val_json_bytes="base64" if the validator '
                    'expects the content, or use mode="before" if it decodes the text'
                )

    def _record(self, node: Node, scope: Scope, original: Node) -> Node:
        if node.get("type") == "bytes":
            encoding = (node.get("metadata") or {}).get(ENCODING_KEY)
            self.read_encodings[id(original)] = encoding or scope.read_encoding
            if not encoding and None in (scope.read_encoding, scope.write_encoding):
                self.plain_bytes[id(original)] = scope
        if node.get("type") in ("function-after", "function-wrap") and "val_json_bytes" not in scope.config:
            self._record_validator(original, scope)
        self.has_unions |= "choices" in node
        self.may_hold_iterators |= node.get("type") in (*UNTYPED, "generator")
        self.may_hold_iterators |= scope.config.get("extra_fields_behavior") == "allow"
        ignores_aliases = scope.config.get("validate_by_alias") is False
        if ignores_aliases or scope.config.get("validate_by_name") or scope.config.get("populate_by_name"):
            for index, field in children(original, "fields"):
                self.plain_names[id(field)] = field_name(field, index)
                if ignores_aliases:
                    self.ignored_aliases.add(id(field))
        if is_model(node.get("cls")):
            self._classes.add(node["cls"])
        if node.get("type") == "dataclass":
            names = {field.name: json_name(field) for field in dataclasses.fields(node["cls"])}
            for _, field in children(original["schema"], "fields"):
                if names.get(field["name"], field["name"]) != field["name"]:
                    self._json_names[id(field)] = names[field["name"]]
        return node

    def _record_validator(self, node: Node, scope: Scope) -> None:
        from pydantic import EncodedBytes

        function: Any = node["function"]["function"]
        leaves: set[int] = bytes_leaves(node, (*_ITEMS, *_INNER)) & self.read_encodings.keys()
        for leaf in leaves:
            # The client has chosen the form of a checkpoint's plain bytes, so it is the one to decode them.
            plain: Scope | None = self.plain_bytes.get(leaf)
            has_known_form: bool = scope.is_checkpoint and plain is not None and not plain.has_serializer
            if isinstance(getattr(function, "__self__", None), EncodedBytes):
                del self.read_encodings[leaf]
            elif not (has_known_form or _is_built_in(function) or self.read_encodings[leaf] == "utf8"):
                self._ambiguous_bytes[leaf] = scope.name

    def build(self, builder: Callable[[Any, Any], Any], change: Change) -> Any:
        """Builds a serializer or a validator from a changed copy. Returns `None` if nothing has changed."""
        schema = self._rewritten(self.root, self._scope, change)
        if schema == self.root:
            return None
        # For a complete class, Pydantic would ignore the copy and reuse the class's own objects.
        with _building:
            complete = [each for each in self._classes if vars(each).get("__pydantic_complete__")]
            try:
                for each in complete:
                    each.__pydantic_complete__ = False
                return builder(schema, self._scope.config)
            finally:
                for each in complete:
                    each.__pydantic_complete__ = True

    def _rewritten(self, original: Node, outer: Scope, change: Change) -> Node:
        scope = outer.entering(original)
        node = self._named(original)
        for key in _CHILDREN:
            for index, child in children(original, key):
                inner = scope.of_field(field_name(child, index)) if key in _FIELDS else scope
                node[key] = _replacing(node[key], index, self._rewritten(child, inner, change))
        if "serialization" in node:
            serializer = node["serialization"] = dict(node["serialization"])
            for key in serializer.keys() & {"schema", "return_schema"}:
                serializer[key] = self._rewritten(serializer[key], scope, change)
        # A reference must lead to the outermost node of the replacement.
        reference = {"ref": node.pop("ref")} if "ref" in node else {}
        return change(node, scope, original) | reference

    def _named(self, field: Node) -> Node:
        if name := self._json_names.get(id(field)):
            return {"serialization_alias": name, "validation_alias": [[name], [field["name"]]]} | field
        return dict(field)

    def _referent(self, node: Node) -> Node | None:
        return self._definitions.get(node.get("schema_ref", ""))

    def walk(
        self,
        start: Place,
        alias: str,
        root: Node | None = None,
        choose: Callable[[Node, Place], list[Node]] | None = None,
    ) -> Iterator[tuple[Node, Place]]:
        """Pairs each node with the positions that it may describe. `alias` selects the names of fields.

        `choose` returns the alternatives to visit. By default, the walk visits all members of a union.
        """
        pending = [(root or self.root, start)]
        visited: set[Hashable] = set()
        while pending:
            node, place = pending.pop()
            if (id(node), place.identity) in visited:
                continue
            visited.add((id(node), place.identity))
            yield node, place
            alternatives = choose(node, place) if choose else self.alternatives(node)
            pending += [(child, place) for child in alternatives]
            for key in _ITEMS:
                for index, child in children(node, key):
                    is_repeated = index is None or "variadic_item_index" in node
                    parts = place.members() if is_repeated else [place.member(index)]
                    pending += [(child, part) for part in parts]
            for field, paths in self.fields(node, alias):
                for path in paths:
                    part = place
                    for step in path:
                        part = part.member(step)
                    pending.append((field, part))

    def alternatives(self, node: Node) -> list[Node]:
        """Returns the nodes that describe the same JSON value, one level down."""
        referent = self._referent(node)
        return [referent] if referent else [child for key in _INNER for _, child in children(node, key)]

    def is_optional(self, node: Node) -> bool:
        return node["type"] in ("nullable", "none") or any(map(self.is_optional, self.alternatives(node)))

    def fields(self, node: Node, alias: str) -> Iterator[tuple[Node, list[list[Any]]]]:
        """Yields each field of an object or a named tuple, with the paths at which JSON can have it."""
        for key in _FIELDS:
            for index, field in children(node, key):
                match self._named(field).get(alias) or field.get("alias") or field_name(field, index):
                    case _ if index is None:
                        yield field, [[]]
                    case _ if node["type"] in ("named-tuple", "arguments"):
                        yield field, [[index]]
                    case declared:
                        yield field, alias_paths(declared)


_cached_schema: Callable[..., ModelSchema] = lru_cache(maxsize=1024)(ModelSchema)


def schema_of(target: Any, *, is_checkpoint: bool = False) -> ModelSchema:
    # `lru_cache` would keep separate entries for an omitted argument and its default.
    return _cached_schema(target, is_checkpoint=is_checkpoint)


def _is_built_in(validator: Any) -> bool:
    """Whether Pydantic has added a validator itself, as for a secret, a constraint or a `deque`."""
    function: Any = validator.func if isinstance(validator, partial) else validator
    module: str = getattr(function, "__module__", None) or ""
    return module.partition(".")[0] in ("pydantic", "collections")


def children(node: Node, key: str) -> list[tuple[Any, Node]]:
    """Returns the nodes below a key with their names or indexes. The index of a single node is `None`."""
    match node.get(key):
        case dict(named) if key in ("fields", "choices"):
            entries = list(named.items())
        case list(items):
            # A choice of a union can have a label.
            entries = list(enumerate(item[0] if isinstance(item, tuple) else item for item in items))
        case single:
            entries = [(None, single)]
    return [(index, child) for index, child in entries if isinstance(child, dict)]


def bytes_leaves(node: Node, keys: tuple[str, ...] = _CHILDREN) -> set[int]:
    if node.get("type") == "bytes":
        return {id(node)}
    return {leaf for key in keys for _, child in children(node, key) for leaf in bytes_leaves(child, keys)}


def _replacing(container: Any, index: Any, child: Node) -> Any:
    if index is None:
        return child
    copy = container.copy()
    copy[index] = (child, copy[index][1]) if isinstance(copy[index], tuple) else child
    return copy


def field_name(field: Node, index: object) -> str:
    return str(field.get("name") or field.get("property_name") or index)


def alias_paths(alias: str | list[Any]) -> list[list[Any]]:
    """An alias is a name, a path, or a list of paths."""
    if isinstance(alias, str):
        return [[alias]]
    return list(alias) if isinstance(alias[0], list) else [alias]


def is_required(field: Node) -> bool:
    is_member = field.get("type") in ("model-field", "dataclass-field", "typed-dict-field")
    return is_member and field.get("required", True) and field["schema"]["type"] != "default"


def has_fields(node: Node) -> bool:
    return node.get("type") in ("model-fields", "dataclass-args", "typed-dict")
