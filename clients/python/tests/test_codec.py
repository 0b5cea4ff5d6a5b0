"""The codec applies the same rules to every way of declaring a type."""

import dataclasses
import io
import json
import pickle
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Annotated, Any, Generic, Literal, NamedTuple, NewType, TypeAlias, TypeVar
from uuid import UUID

import numpy
import pydantic
import pytest
from hypothesis import given
from hypothesis import strategies as st
from servers import FakeNode
from typing_extensions import TypeAliasType, TypedDict
from value_strategies import DATES, DECIMALS, FLOATS, INTEGERS, TEXTS, seeded

import apus
from apus._codec import check_type, decode, encode, parse
from apus._job import success
from apus.testing import FakeStep

Item = TypeVar("Item")
# A type, and one of its values.
Example: TypeAlias = tuple[Any, Any]


class Level(Enum):
    LOW = 1


class Color(Enum):
    RED = "red"


@dataclasses.dataclass
class Page(Generic[Item]):
    items: list[Item]


class Box(pydantic.BaseModel):
    content: Any


def wrappings(example: Example) -> st.SearchStrategy[Example]:
    """Generates the types that can contain the example."""
    inner, value = example

    def in_class(created: Any) -> Example:
        return created, created(my_item=value)

    def dataclass(*default: Any) -> type:
        return dataclasses.make_dataclass("Holder", [("my_item", inner, *default)])

    def aliased(created: Any) -> Example:
        return created, created(other=value)

    builders = [
        lambda: (list[inner], [value]),
        lambda: (tuple[int, inner], (1, value)),
        lambda: (dict[UUID, inner], {UUID(int=10): value}),
        lambda: (dict[Color, inner], {Color.RED: value}),
        lambda: (list[inner | None], [value, None]),
        lambda: (Annotated[inner, "note"], value),
        lambda: (NewType("New", inner), value),
        lambda: (TypeAliasType("Alias", list[Item], type_params=(Item,))[inner], [value]),
        lambda: (Page[inner], Page([value])),
        lambda: (pydantic.RootModel[list[inner]], pydantic.RootModel[list[inner]]([value])),
        lambda: in_class(TypedDict("Holder", {"my_item": inner})),
        lambda: in_class(NamedTuple("Holder", [("my_item", inner)])),
        lambda: in_class(dataclass(dataclasses.field(metadata={"json": "other"}))),
        lambda: in_class(pydantic.create_model("Holder", my_item=(inner, ...), __config__={"strict": True})),
        lambda: aliased(pydantic.create_model("Holder", my_item=(inner, pydantic.Field(alias="other")))),
        lambda: aliased(pydantic.dataclasses.dataclass(dataclass(pydantic.Field(alias="other")))),
    ]
    return st.sampled_from(builders).map(lambda build: build())


SCALARS: st.SearchStrategy[Example] = st.one_of(
    st.binary(min_size=1),
    DECIMALS,
    DATES,
    FLOATS,
    INTEGERS,
    TEXTS,
    st.uuids(),
    st.dates(),
    st.just(Level.LOW),
).map(lambda value: (type(value), value))


@seeded(300)
@given(SCALARS.flatmap(wrappings).flatmap(wrappings).flatmap(wrappings))
def test_a_value_of_any_generated_type_returns_equal(example: Example) -> None:
    target, value = example
    check_type(target)
    assert decode(parse(encode(value)), target) == value


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (numpy.array([[0.5, 1]], dtype="float32"), "[[0.5,1.0]]"),
        ([numpy.bool_(True), numpy.uint64(2**64 - 1), numpy.float64(0.1)], "[true,18446744073709551615,0.1]"),
        ({numpy.int64(1): {"b", "a"}, Color.RED: date(2026, 7, 1)}, '{"1":["a","b"],"red":"2026-07-01"}'),
        ([b"\xff\xfe"], '["//4="]'),
    ],
)
def test_a_value_has_the_same_json_inside_a_model(value: object, expected: str) -> None:
    assert encode(value).decode() == expected
    assert encode(Box(content=value)) == encode({"content": value})


@pytest.mark.parametrize(
    "value",
    [
        float("inf"),
        numpy.array([1, numpy.nan]),
        numpy.datetime64(1, "ns"),
        ["\ud800"],
        pydantic.SecretStr("a"),
    ],
)
def test_a_rejected_value_names_its_field(value: object) -> None:
    for holder in ({"content": value}, Box(content=value)):
        with pytest.raises((TypeError, ValueError), match=r"the value\.content"):
            encode(holder)


@pytest.mark.parametrize(
    "value",
    [
        Decimal("NaN"),
        Decimal("7" * 40),
        Decimal("1e-129"),
        datetime(2026, 1, 1),
        {Color.RED: 1, "red": 2},
        object(),
    ],
)
def test_a_rejected_plain_value_names_its_field(value: object) -> None:
    with pytest.raises((TypeError, ValueError), match=r"the value\.content"):
        encode({"content": value})


def test_a_model_keeps_the_json_forms_that_it_has_chosen() -> None:
    class Public(pydantic.BaseModel):
        encoded: pydantic.Base64Bytes
        price: Annotated[Decimal, pydantic.PlainSerializer(lambda price: str(price), when_used="json")]
        due: datetime
        link: pydantic.HttpUrl
        path: Path
        wait: timedelta

        @pydantic.field_serializer("due", when_used="json")
        def day(self, due: datetime) -> str:
            return due.date().isoformat()

    class Private(Public):
        password: str = "secret"

    members = {
        # Early versions of Pydantic append a line break.
        "encoded": pydantic.TypeAdapter(pydantic.Base64Bytes).dump_python(b"\xff\0", mode="json"),
        "price": "1.5",
        "due": "2026-07-01",
        "link": "http://a/",
        "path": "/a",
        "wait": "PT1S",
    }
    assert json.loads(encode(pydantic.RootModel[list[Public]]([Private(**members)]))) == [members]
    assert decode(members, Public) == Public(**members)


def test_a_model_can_contain_a_set_of_models_and_alternating_keys_and_values() -> None:
    class Part(pydantic.BaseModel, frozen=True):
        data: bytes

    class Whole(pydantic.BaseModel):
        parts: set[Part]
        names: dict[Color, bytes]

    whole = decode({"parts": [{"data": "/w=="}], "names": ["red", "/w=="]}, Whole)
    assert whole == Whole(parts={Part(data=b"\xff")}, names={Color.RED: b"\xff"})
    assert decode(parse(encode(whole)), Whole) == whole


def test_a_model_reads_unions_omitted_members_and_remote_dates() -> None:
    class Text(pydantic.BaseModel):
        type: Literal["text"]
        data: str

    class Image(pydantic.BaseModel):
        type: Literal["image"]
        data: bytes

    class Message(pydantic.BaseModel):
        parts: list[Image | Text]
        note: str | None
        seen: datetime

    parts = [{"type": "text", "data": "/wA="}, {"type": "image", "data": "/wA="}]
    members = {"parts": parts, "seen": "0000-12-30T00:00:00Z"}
    message = decode(members, Message)
    assert [part.data for part in message.parts] == ["/wA=", b"\xff\0"]
    assert message.seen == datetime.min.replace(tzinfo=UTC)
    assert json.loads(encode(message)) == members | {"note": None}


@pytest.mark.parametrize(
    ("text", "target"),
    [
        (b"[1.234567890123456789]", Any),
        (b"915000000000E+000", datetime),
        (b"99007199254740993", datetime),
        (b'["red",1]', dict[Color, int]),
        (b'{"1":2}', dict[Level, int]),
        (b"9007199254740993", float | int),
    ],
)
def test_a_value_is_sent_back_as_it_arrived_also_from_another_process(text: bytes, target: Any) -> None:
    assert encode(pickle.loads(pickle.dumps(decode(parse(text), target)))) == text


@pytest.mark.parametrize("target", [complex, list[timedelta], Page[Path] | None, "Page"])
def test_an_unsupported_result_type_is_rejected_before_the_request(fake: FakeNode, target: Any) -> None:
    with apus.Client(fake.url, timeout=1) as client, pytest.raises(TypeError, match="cannot be converted"):
        client.actor("a", "a").call("charge", returns=target)
    assert fake.requests == []


def test_a_misspelled_member_of_a_typed_output_fails_the_job() -> None:
    with pytest.raises(apus.Unretryable, match="dueAt"):
        success({"due_at": "soon"}, TypedDict("Output", {"dueAt": str}, total=False))


def test_an_upload_of_a_web_framework_can_be_stored() -> None:
    class Upload:
        file: io.BytesIO = io.BytesIO(b"frames")

        async def read(self, size: int) -> bytes:
            return self.file.read(size)

    blobs = FakeStep().blobs
    assert blobs.read(blobs.store(Upload())) == b"frames"
