"""Reduces the many ways to write a type to one form."""

import dataclasses
from collections import OrderedDict, abc, defaultdict, deque
from functools import cached_property, lru_cache
from types import NoneType, UnionType
from typing import (
    Annotated,
    Any,
    Final,
    NewType,
    NotRequired,
    Required,
    TypeVar,
    Union,
    get_args,
    get_origin,
    get_type_hints,
)

MAPPINGS: tuple[type, ...] = (dict, defaultdict, OrderedDict, abc.Mapping, abc.MutableMapping)
# The class that is created for each type of collection.
COLLECTIONS: dict[object, type] = {
    **{each: each for each in (list, tuple, set, frozenset, deque)},
    **dict.fromkeys((abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable), list),
    **dict.fromkeys((abc.Set, abc.MutableSet), set),
}


@dataclasses.dataclass(frozen=True)
class Hint:
    """A type without aliases and qualifiers."""

    # The type with its arguments, such as `list[int]`.
    whole: Any
    origin: Any
    arguments: tuple[Any, ...]
    # The additions of `Annotated`.
    metadata: tuple[Any, ...]

    @cached_property
    def is_union(self) -> bool:
        return self.origin in (Union, UnionType)

    @cached_property
    def is_optional(self) -> bool:
        return self.origin is NoneType or (
            self.is_union and any(resolve(each).is_optional for each in self.arguments)
        )

    @cached_property
    def alternatives(self) -> list[Any]:
        """The members of a union, except `None`."""
        return [each for each in self.arguments if each is not NoneType]

    @cached_property
    def is_typed_dict(self) -> bool:
        # Unlike `typing.is_typeddict`, this test also recognizes the class of `typing_extensions`.
        return hasattr(self.origin, "__required_keys__")

    @cached_property
    def is_named_tuple(self) -> bool:
        return self.is_subclass(tuple) and hasattr(self.origin, "_fields")

    def is_subclass(self, base: type) -> bool:
        return isinstance(self.origin, type) and issubclass(self.origin, base)

    def item_types(self, count: int) -> list[Any]:
        """Returns the type of each item of a collection. A tuple's own length overrides `count`."""
        match self.metadata:
            # `apus types` marks Swift's arrays of alternating keys and values in this way.
            case ("alternating", key, value):
                return [value if index % 2 else key for index in range(count)]
        if self.is_named_tuple:
            return [member_types(self.whole).get(name, Any) for name in self.origin._fields]
        if self.origin is tuple and self.arguments and ... not in self.arguments:
            return list(self.arguments)
        return [self.arguments[0] if self.arguments else Any] * count


HINTS_MAX: int = 4096
# The key is the type's `id`, because unions with different orders are equal. Each entry keeps its type alive.
_hints: dict[int, tuple[Any, Hint]] = {}


def resolve(target: Any) -> Hint:
    entry = _hints.get(id(target))
    if entry is None:
        if len(_hints) >= HINTS_MAX:
            _hints.clear()
        entry = _hints[id(target)] = (target, _resolve(target, ()))
    return entry[1]


def _resolve(target: Any, metadata: tuple[Any, ...]) -> Hint:
    origin = get_origin(target) or target
    arguments = get_args(target)
    if origin is Annotated:
        return _resolve(arguments[0], (*arguments[1:], *metadata))
    is_qualifier = origin in (Required, NotRequired, Final) or getattr(origin, "_name", None) == "ReadOnly"
    if is_qualifier and arguments:
        return _resolve(arguments[0], metadata)
    if isinstance(target, NewType):
        return _resolve(target.__supertype__, metadata)
    if type(origin).__name__ == "TypeAliasType":
        bindings = dict(zip(origin.__type_params__, arguments, strict=False))
        return _resolve(_substitute(origin.__value__, bindings), metadata)
    if target is object or isinstance(target, TypeVar):
        return Hint(Any, Any, (), metadata)
    if target is None:
        return Hint(NoneType, NoneType, (), metadata)
    return Hint(target, origin, arguments, metadata)


@lru_cache(maxsize=1024)
def member_types(target: Any) -> dict[str, Any]:
    """Returns the annotations of a class, with its generic arguments filled in."""
    origin = get_origin(target) or target
    bindings = _bindings(target)
    annotations = get_type_hints(origin, include_extras=True)
    return {name: _substitute(annotation, bindings) for name, annotation in annotations.items()}


def json_name(field: dataclasses.Field[Any]) -> str:
    return str(field.metadata.get("json", field.name))


def dataclass_members(value: Any) -> dict[str, Any]:
    return {json_name(field): getattr(value, field.name) for field in dataclasses.fields(value)}


def has_default(field: dataclasses.Field[Any]) -> bool:
    return field.default is not dataclasses.MISSING or field.default_factory is not dataclasses.MISSING


def plain_spelling(name: str) -> str:
    """Returns the same text for `due_at`, `due-at` and `dueAt`."""
    return name.replace("_", "").replace("-", "").lower()


def _bindings(target: Any) -> dict[Any, Any]:
    """Returns the type for each type variable of a class and of its bases."""
    origin = get_origin(target) or target
    own = dict(zip(getattr(origin, "__parameters__", ()), get_args(target), strict=False))
    inherited: dict[Any, Any] = {}
    for base in getattr(origin, "__orig_bases__", ()):
        inherited |= {variable: _substitute(bound, own) for variable, bound in _bindings(base).items()}
    return inherited | own


def _substitute(annotation: Any, bindings: dict[Any, Any]) -> Any:
    if isinstance(annotation, TypeVar):
        return bindings.get(annotation, annotation)
    variables = getattr(annotation, "__parameters__", ())
    if not bindings or not variables or get_origin(annotation) is None:
        return annotation
    return annotation[tuple(bindings.get(variable, variable) for variable in variables)]
