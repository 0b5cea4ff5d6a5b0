"""The Swift types of a value, from a node's OpenAPI document.

The bytes, decimals and local times of a Pydantic model have one JSON form for a `String`, and another for
`Data`, `Decimal` and `Date`. Only these values need a schema.
"""

from collections.abc import Iterator
from enum import Enum, auto
from typing import Any, TypeAlias

# The names that lead to a schema in the document.
Location: TypeAlias = tuple[str, ...]


class SwiftType(Enum):
    STRING = auto()
    # Before release 0.6, a node describes both types alike.
    STRING_OR_DATA = auto()
    DATE = auto()
    # Swift does not read the member.
    UNREAD = auto()
    OTHER = auto()

    @property
    def accepts_text(self) -> bool:
        return self in (SwiftType.STRING, SwiftType.STRING_OR_DATA, SwiftType.UNREAD)


class SchemaNeeded(Exception):
    """The value cannot be written without its Swift type."""


class Schema:
    """A schema that gives every part of a value the same type."""

    def __init__(self, swift_type: SwiftType | None) -> None:
        self._swift_type: SwiftType | None = swift_type

    def swift_type(self) -> SwiftType:
        if self._swift_type is None:
            raise SchemaNeeded
        return self._swift_type

    def member(self, name: str) -> "Schema":
        return self

    def item(self) -> "Schema":
        return self

    def strings(self, value: object) -> Iterator[str]:
        """Yields the parts of parsed JSON that are a `String` in Swift."""
        match value:
            case _ if self is UNKNOWN:
                return
            case str() if self.swift_type() is SwiftType.STRING:
                yield value
            case dict():
                for name, member in value.items():
                    yield from self.member(name).strings(member)
            case list():
                schema = self.item()
                for item in value:
                    yield from schema.strings(item)


NOT_LOADED: Schema = Schema(None)
UNKNOWN: Schema = Schema(SwiftType.OTHER)
UNREAD: Schema = Schema(SwiftType.UNREAD)
TEXT: Schema = Schema(SwiftType.STRING)


def schema_at(document: dict[str, Any], location: Location) -> Schema:
    node = document
    for name in location:
        node = node.get(name, {})
    return _Described([node], document["components"]["schemas"], "x-streams" in document) if node else UNKNOWN


class _Described(Schema):
    def __init__(self, nodes: list[Any], components: dict[str, Any], marks_data: bool) -> None:
        self._components: dict[str, Any] = components
        self._marks_data: bool = marks_data
        self._alternatives: list[Any] = list(self._expanded(nodes))
        types = set(map(self._type_of, self._alternatives))
        super().__init__(types.pop() if len(types) == 1 else SwiftType.OTHER)

    def member(self, name: str) -> Schema:
        nodes: list[Any] = []
        for node in self._alternatives:
            if node.get("type") != "object":
                return UNKNOWN
            nodes.append(node.get("properties", {}).get(name, node.get("additionalProperties")))
        declared = [node for node in nodes if node is not None]
        return _Described(declared, self._components, self._marks_data) if declared else UNREAD

    def item(self) -> Schema:
        nodes = [node.get("items") for node in self._alternatives]
        return _Described(nodes, self._components, self._marks_data)

    def _expanded(self, nodes: list[Any]) -> Iterator[Any]:
        for node in nodes:
            match node:
                case {"$ref": reference}:
                    yield from self._expanded([self._components.get(reference.rpartition("/")[2])])
                case {"anyOf": alternatives}:
                    yield from self._expanded(alternatives)
                case {"type": "null"}:
                    pass
                case _:
                    yield node if isinstance(node, dict) else {}

    def _type_of(self, node: Any) -> SwiftType:
        match node:
            case {"format": "date-time"}:
                return SwiftType.DATE
            case {"format": "byte"}:
                return SwiftType.OTHER
            case {"type": "string"} | {"enum": [str(), *_]}:
                return SwiftType.STRING if self._marks_data else SwiftType.STRING_OR_DATA
        return SwiftType.OTHER
