"""A model with an iterator is rejected, because a second serialization would find the iterator empty."""

import dataclasses
import io
import json
from collections.abc import Callable, Iterable
from datetime import date
from typing import Annotated, Any

import pydantic
import pytest

import apus
from apus._codec import checked, decode_checkpoint, encode, encode_checkpoint
from apus._job import success


class Lazy(pydantic.BaseModel):
    items: Iterable[int]


class Untyped(Lazy):
    items: Any


class Extra(pydantic.BaseModel, extra="allow"):
    pass


class FieldSerialized(Lazy):
    items: Annotated[Iterable[int], pydantic.PlainSerializer(lambda items: [*items])]


class Serialized(Lazy):
    @pydantic.model_serializer
    def listed(self) -> dict[str, Any]:
        return {"items": list(self.items)}


class Overridden(Lazy):
    def model_dump(self, **options: Any) -> dict[str, Any]:
        return {"items": list(self.items)}


class Computed(Lazy):
    items: Iterable[int] = pydantic.Field(exclude=True)

    @pydantic.computed_field
    def total(self) -> int:
        return sum(self.items)


@pydantic.dataclasses.dataclass(slots=True)
class Slotted:
    items: Iterable[int]


def nested(model: Any) -> Any:
    outer: Any = pydantic.create_model("Outer", inner=(list[type(model) | int], ...))
    return outer(inner=[model])


WRITERS: list[Callable[[Any], object]] = [
    encode,
    encode_checkpoint,
    lambda model: checked(model, dict[str, Any], "the input"),
    lambda model: encode([model, {date.min: 1}]),
    lambda model: encode(nested(model)),
]


@pytest.mark.parametrize("write", WRITERS)
@pytest.mark.parametrize(
    "kind", [Lazy, Untyped, Extra, FieldSerialized, Serialized, Overridden, Computed, Slotted]
)
def test_an_iterator_is_rejected_before_it_is_consumed(kind: Any, write: Callable[[Any], object]) -> None:
    model: Any = kind(items=iter([1, 2]))
    with pytest.raises(TypeError, match=rf"{kind.__name__}\.items.*use a list"):
        write(model)
    assert list(model.items) == [1, 2]


def test_a_file_in_a_collection_is_an_iterator() -> None:
    class Lines(pydantic.BaseModel):
        files: list[Annotated[Any, pydantic.PlainSerializer(lambda file: file.readline())]]

    with pytest.raises(TypeError, match=r"Lines\.files.*use a list"):
        encode(Lines(files=[io.StringIO("a")]))


@pytest.mark.parametrize("result", [Any, Iterable[int]])
def test_a_serializer_cannot_return_an_iterator(result: Any) -> None:
    class Sorted(pydantic.BaseModel):
        items: Annotated[list[int], pydantic.PlainSerializer(lambda items: reversed(items), result)]

    with pytest.raises(TypeError, match=r"the value\.items.*use a list"):
        encode(Sorted(items=[1]))


def test_an_output_with_an_iterator_fails_the_step() -> None:
    with pytest.raises(apus.Unretryable, match="use a list"):
        success(Lazy(items=[1]))


def test_a_model_without_an_iterator_can_have_an_excluded_cycle() -> None:
    @dataclasses.dataclass
    class Parent:
        children: list[Any]

    class Child(pydantic.BaseModel):
        items: Iterable[int] | None = None
        parent: Any = pydantic.Field(exclude=True)

    child: Child = Child(parent=Parent([]))
    child.parent.children.append(child)
    assert json.loads(encode(child)) == {"items": None}


def test_a_stored_checkpoint_can_be_read_into_an_iterable() -> None:
    assert list(decode_checkpoint({"items": [1, 2]}, Lazy).items) == [1, 2]
