"""Compares the members of a JSON value with the fields of a type, to choose among the types of a union.

Validation cannot choose alone: it ignores unknown members, and Swift omits a property that is nil, so a type
with optional fields accepts every object.
"""

import dataclasses
from collections.abc import Iterable
from functools import lru_cache
from typing import Any

from .core_schemas import ModelSchema, Node, children, has_fields, is_model, is_required, schema_of
from .hints import COLLECTIONS, MAPPINGS, Hint, has_default, json_name, member_types, resolve
from .scalars import EXACT_FORM


@dataclasses.dataclass
class Fit:
    """Counts for a value and all of its nested values."""

    # The objects that were compared with declared fields.
    objects: int = 0
    # The members that have a field.
    matched: int = 0
    # The members that have no field, and the members inside them.
    dropped: int = 0
    # The fields without a member that become `None`, and those that receive their default.
    omitted: int = 0
    defaulted: int = 0
    # The required fields without a member, and the literals with another value.
    conflicts: int = 0

    @property
    def loss(self) -> tuple[int, int]:
        return (self.dropped, self.omitted)

    @property
    def is_uncertain(self) -> bool:
        """Whether missing fields suggest that the value may belong to another type."""
        return self.omitted > 0 or (self.defaulted > 0 and self.dropped > 0)

    def improves_on(self, other: "Fit") -> bool:
        if self.objects > 0:
            return self.loss < other.loss
        # A plain dictionary never drops a member, so it replaces only a type that has recognized none.
        return other.matched == 0 and other.omitted > 0 and other.dropped > 0


def fit_of(value: Any, target: Any, alias: str) -> Fit:
    """`alias` selects the names of a model's fields."""
    if not isinstance(value, dict | list):
        return Fit()
    hint = resolve(target)
    match value:
        case dict() if EXACT_FORM in value:
            return fit_of(value[EXACT_FORM], target, alias)
        case _ if hint.is_union:
            return _best(fit_of(value, each, alias) for each in hint.alternatives)
        case _ if is_model(hint.origin):
            schema = schema_of(hint.whole)
            return ModelFit(schema, alias).of(value, schema.root)
        case dict() if dataclasses.is_dataclass(hint.origin):
            return _dataclass_fit(value, hint, alias)
        case dict() if hint.origin in MAPPINGS and hint.arguments:
            return _total(fit_of(item, hint.arguments[1], alias) for item in value.values())
        case list() if hint.origin in COLLECTIONS:
            items = zip(value, hint.item_types(len(value)), strict=False)
            return _total(fit_of(item, item_type, alias) for item, item_type in items)
    return Fit()


def is_certain(value: Any, target: Any, alias: str) -> bool:
    """Whether a type that accepts the value needs no comparison with the other types of its union."""
    is_flat = isinstance(value, dict) and not any(isinstance(item, dict | list) for item in value.values())
    if is_flat and isinstance(target, type):
        return _is_certain_with(tuple(value), target, alias)
    return not fit_of(value, target, alias).is_uncertain


@lru_cache(maxsize=1024)
def _is_certain_with(names: tuple[str, ...], target: Any, alias: str) -> bool:
    """The rows of a list usually have the same names."""
    return not fit_of(dict.fromkeys(names), target, alias).is_uncertain


def _dataclass_fit(members: dict[str, Any], hint: Hint, alias: str) -> Fit:
    try:
        types = member_types(hint.whole)
    except NameError:
        # A union may have a member that cannot be read.
        return Fit(objects=1, dropped=_member_count(members), conflicts=1)
    fields = {json_name(field): field for field in dataclasses.fields(hint.origin)}
    own = _object_fit(members, set(fields))
    parts = [own]
    for name, field in fields.items():
        if name in members:
            parts.append(fit_of(members[name], types[field.name], alias))
        elif has_default(field) or resolve(types[field.name]).is_optional:
            own.defaulted += 1
    return _total(parts)


class ModelFit:
    """Compares the parts of one value with the nodes of a model's schema."""

    def __init__(self, schema: ModelSchema, alias: str) -> None:
        self._schema: ModelSchema = schema
        self._alias: str = alias
        # By the `id` of the value and of the node. Recursive unions would otherwise take exponential time.
        self._known: dict[tuple[int, int], Fit] = {}
        # Holds the compared values, so that their `id` is not reused.
        self._values: list[object] = []

    def of(self, value: Any, node: Node) -> Fit:
        key = (id(value), id(node))
        if key not in self._known:
            self._values.append(value)
            # A recursive alias can lead back to this node.
            self._known[key] = Fit()
            self._known[key] = self._compare(value, node)
        return self._known[key]

    def best_alternatives(self, value: Any, node: Node) -> list[Node]:
        """Returns the alternatives of a node, with only the best one of those that have fields."""
        alternatives = self._schema.alternatives(node)
        if "choices" not in node:
            return alternatives
        fits = [self.of(value, each) for each in alternatives]
        best = _best(fits)
        return [each for each, fit in zip(alternatives, fits, strict=True) if fit is best or fit.objects == 0]

    def _compare(self, value: Any, node: Node) -> Fit:
        match value:
            case None:
                return Fit()
            case _ if node["type"] == "literal":
                constants = [getattr(each, "value", each) for each in node["expected"]]
                return Fit(conflicts=int(value not in constants))
            case dict() if has_fields(node):
                return self._compare_fields(value, node)
            case dict() if "values_schema" in node:
                return _total(self.of(item, node["values_schema"]) for item in value.values())
            case list() if items := children(node, "items_schema"):
                last = len(items) - 1
                return _total(self.of(item, items[min(index, last)][1]) for index, item in enumerate(value))
        fit = _best(self.of(value, each) for each in self._schema.alternatives(node))
        keeps_extras = node.get("config", {}).get("extra_fields_behavior") == "allow"
        if keeps_extras or node.get("custom_init") or node["type"] in ("function-before", "function-wrap"):
            # The model may use the unknown members, so its defaults are no sign of another type.
            return dataclasses.replace(fit, defaulted=0)
        return fit

    def _compare_fields(self, members: dict[str, Any], node: Node) -> Fit:
        names: set[str] = set()
        parts: list[Fit] = []
        for field, paths in self._schema.fields(node, self._alias):
            path = next((each for each in paths if each[0] in members), None)
            if path is None and self._schema.plain_names.get(id(field)) in members:
                path = [self._schema.plain_names[id(field)]]
            if path:
                names.add(path[0])
                if len(path) == 1:
                    parts.append(self.of(members[path[0]], field))
            elif is_required(field):
                parts.append(Fit(omitted=1) if self._schema.is_optional(field) else Fit(conflicts=1))
            elif field["type"] != "computed-field":
                parts.append(Fit(defaulted=1))
        return _total([_object_fit(members, names), *parts])


def _object_fit(members: dict[str, Any], names: set[str]) -> Fit:
    unknown = {name: item for name, item in members.items() if name not in names}
    return Fit(objects=1, matched=len(members) - len(unknown), dropped=_member_count(unknown))


def _member_count(value: object) -> int:
    if isinstance(value, dict):
        return len(value) + sum(map(_member_count, value.values()))
    return sum(map(_member_count, value)) if isinstance(value, list) else 0


def _best(fits: Iterable[Fit]) -> Fit:
    return min(fits, key=lambda fit: (fit.conflicts, fit.objects == 0, fit.loss), default=Fit())


def _total(fits: Iterable[Fit]) -> Fit:
    columns = zip(*(vars(fit).values() for fit in fits), strict=True)
    return Fit(*map(sum, columns))
