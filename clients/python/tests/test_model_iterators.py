"""A model's iterator yields all its items or its error, however often the client serializes the model."""

import json
import math
from collections.abc import Callable, Iterable, Iterator
from datetime import date
from typing import Annotated, Any

import pydantic
import pytest
from hypothesis import given
from hypothesis import strategies as st
from value_strategies import seeded

from apus._codec import checked, encode, encode_checkpoint, prepare
from apus._codec.scalars import EXACT_FORM
from apus._codec.schema import Schema
from apus._job import success

pytestmark = pytest.mark.filterwarnings("ignore:.*is a String in Swift")


class Lazy(pydantic.BaseModel):
    items: Iterable[int]
    content: bytes = b"text"


class Untyped(Lazy):
    items: Any


class FieldSerialized(Lazy):
    items: Annotated[Iterable[int], pydantic.PlainSerializer(lambda items: [*items])]


class Serialized(Lazy):
    @pydantic.model_serializer
    def listed(self) -> dict[str, Any]:
        return {"items": list(self.items), "content": self.content}


class Overridden(Serialized):
    def model_dump(self, **options: Any) -> dict[str, Any]:
        return super().model_dump(**options)


class Computed(Lazy):
    items: Iterable[int] = pydantic.Field(exclude=True)

    @pydantic.computed_field
    def total(self) -> int:
        return sum(self.items)


TEXT_CONTENT = Schema([{"properties": {"content": {"type": "string"}}}], {})
WRITERS: list[Callable[[Lazy], Any]] = [
    lambda model: json.loads(encode(model)),
    lambda model: json.loads(encode(checked(model, dict[str, Any], "the input"))),
    lambda model: json.loads(encode([model, {date.min: 1}]))[0],
    lambda model: json.loads(prepare(model).as_declared(TEXT_CONTENT)),
    lambda model: json.loads(encode_checkpoint(model)),
    lambda model: json.loads(encode_checkpoint(model.model_copy(update={"content": b"\xff"})))[EXACT_FORM],
]


def failing(items: list[int], error: Exception) -> Iterator[int]:
    yield from items
    raise error


@pytest.mark.parametrize("write", WRITERS)
@pytest.mark.parametrize("kind", [Lazy, Untyped, FieldSerialized, Serialized, Overridden])
@seeded(10)
@given(items=st.lists(st.integers()))
def test_an_iterator_is_written_completely_or_not_at_all(kind: Any, write: Any, items: list[int]) -> None:
    assert write(kind(items=iter(items)))["items"] == items
    with pytest.raises(ValueError, match="bad row"):
        write(kind(items=failing(items, ValueError("bad row"))))
    with pytest.raises(ValueError, match="nan"):
        write(kind(items=iter([*items, math.nan, 1])))


def test_the_error_of_a_computed_field_is_not_hidden_by_a_second_dump() -> None:
    with pytest.raises(ValueError, match="bad row"):
        encode(Computed(items=failing([1], ValueError("bad row"))))


@pytest.mark.parametrize("kind", [Lazy, Untyped, Serialized])
def test_an_output_raises_the_retryable_error_of_its_iterator(kind: type[Lazy]) -> None:
    with pytest.raises(OSError, match="disconnected"):
        success(kind(items=failing([1], OSError("disconnected"))))


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
@pytest.mark.parametrize("kind", [Lazy, Untyped, FieldSerialized, Serialized])
def test_a_union_does_not_hide_the_error_of_an_iterator(kind: Any) -> None:
    wrapped = Annotated[kind | int, pydantic.WrapSerializer(lambda value, handler: handler(value))]
    for target in (kind | int, wrapped):
        outer = pydantic.create_model("Outer", inner=(target, ...))
        with pytest.raises(OSError, match="disconnected"):
            encode(outer(inner=kind(items=failing([1], OSError("disconnected")))))


def test_a_serializer_can_handle_the_error_of_an_iterator() -> None:
    class Tolerant(Lazy):
        @pydantic.field_serializer("items", mode="wrap")
        def or_nothing(self, items: Any, handler: Any) -> Any:
            try:
                return handler(items)
            except ValueError:
                return None

    assert json.loads(encode(Tolerant(items=[1, "x"])))["items"] is None


def test_each_use_of_a_model_has_all_items() -> None:
    assert [each["items"] for each in json.loads(encode([Serialized(items=[1])] * 2))] == [[1], [1]]


def test_a_serializer_can_raise_an_error_that_is_its_own_cause() -> None:
    class Rejected(Lazy):
        @pydantic.model_serializer
        def reject(self) -> None:
            error = ValueError("bad row")
            raise error from error

    with pytest.raises(ValueError, match="bad row"):
        encode(Rejected(items=[]))
