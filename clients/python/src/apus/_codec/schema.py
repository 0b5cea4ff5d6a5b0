"""The Swift types in a node's OpenAPI document. Only the deprecated `bytes` for a `String` depend on them."""

from collections.abc import Hashable, Iterator
from typing import Any, TypeAlias

# The names that lead to a schema in the document.
Location: TypeAlias = tuple[str, ...]


class Schema:
    """The declared alternatives for one part of a value. An undescribed part has none."""

    def __init__(self, nodes: list[Any], components: dict[str, Any]) -> None:
        self._members: dict[str | int, Schema] = {}
        self._components: dict[str, Any] = components
        self._alternatives: list[Any] = list(self._expanded(nodes))
        self.identity: Hashable = tuple(map(id, self._alternatives))

    @property
    def is_declared(self) -> bool:
        return bool(self._alternatives)

    @property
    def is_string(self) -> bool:
        return self.is_declared and all(map(_is_string, self._alternatives))

    @property
    def is_data(self) -> bool:
        return any(node.get("format") == "byte" for node in self._alternatives)

    @property
    def is_object(self) -> bool:
        return self.is_declared and all(node.get("type") == "object" for node in self._alternatives)

    def member(self, name: str | int) -> "Schema":
        """Returns the schema of an object's member, or of an array's item."""
        if not self.is_declared:
            return self
        if name not in self._members:
            nodes = [node for parent in self._alternatives if (node := _member(parent, name))]
            self._members[name] = Schema(nodes, self._components) if nodes else UNKNOWN
        return self._members[name]

    def key(self) -> "Schema":
        """Swift encodes a dictionary with `Data` keys as an array, so the keys of an object are text."""
        return _STRING if self.is_object else UNKNOWN

    def members(self) -> list["Schema"]:
        names = {name for node in self._alternatives for name in node.get("properties", ())}
        return [self.member(0), self.member(""), *map(self.member, names)]

    def _expanded(self, nodes: list[Any]) -> Iterator[Any]:
        for node in nodes:
            match node:
                case {"$ref": reference}:
                    yield from self._expanded([self._components.get(reference.rpartition("/")[2])])
                case {"anyOf": alternatives}:
                    yield from self._expanded(alternatives)
                case dict() if node.get("type") != "null":
                    yield node


UNKNOWN: Schema = Schema([], {})
_STRING: Schema = Schema([{"type": "string"}], {})


def schema_at(document: dict[str, Any], location: Location) -> Schema:
    node = document
    for name in location:
        node = node.get(name, {})
    return Schema([node], document["components"]["schemas"]) if node else UNKNOWN


def _member(node: dict[str, Any], name: str | int) -> Any:
    if isinstance(name, int):
        return node.get("items")
    return node.get("properties", {}).get(name, node.get("additionalProperties"))


def _is_string(node: object) -> bool:
    match node:
        case {"format": "byte"}:
            return False
        case {"type": "string"} | {"enum": [str(), *_]}:
            return True
    return False
