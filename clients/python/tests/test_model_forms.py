"""The settings, serializers and validators of a Pydantic model decide its JSON."""

import base64
import dataclasses
import json
import zlib
from collections import OrderedDict, defaultdict, deque
from collections.abc import Sequence
from datetime import UTC, datetime
from decimal import Decimal
from enum import Enum
from types import MappingProxyType
from typing import Annotated, Any, Literal, Self, TypeAlias

import pydantic
import pydantic_core
import pytest
from servers import FakeNode

import apus
from apus._codec import check_type, decode, decode_checkpoint, encode, encode_checkpoint, parse

CONTENT: bytes = b"\xfb\xff\0\1"
Shortened: TypeAlias = Annotated[bytes, pydantic.AfterValidator(lambda value: value[:2])]


class Magic(Enum):
    GIF = b"GIF8"


def model_of(annotation: Any, **config: Any) -> Any:
    return pydantic.create_model("Model", item=(annotation, ...), __config__=config)


def hex_in_json(value: bytes, info: pydantic.SerializationInfo) -> object:
    return value.hex() if info.mode == "json" else value


def to_base64(value: bytes) -> bytes:
    return base64.b64encode(value)


def from_base64(value: Any) -> bytes:
    return base64.b64decode(value)


@pytest.mark.parametrize(
    ("model", "value", "text"),
    [
        (model_of(Annotated[bytes, pydantic.PlainSerializer(to_base64)]), CONTENT, "+/8AAQ=="),
        (model_of(Annotated[bytes, pydantic.PlainSerializer(hex_in_json)]), CONTENT, "fbff0001"),
        (model_of(Annotated[bytes, pydantic.PlainSerializer(lambda value: value)]), b"a", "YQ=="),
        (model_of(bytes, ser_json_bytes="utf8"), b"test", "test"),
        (model_of(Magic), Magic.GIF, "R0lGOA=="),
        (model_of(Literal[b"GIF8"]), b"GIF8", "R0lGOA=="),
        (model_of(Any), [range(2), {1: 2}.keys(), {1: 2}.values()], [[0, 1], [1], [2]]),
        (model_of(Any), MappingProxyType({"a": Magic.GIF}), {"a": "R0lGOA=="}),
        (model_of(pydantic.NaiveDatetime), datetime(2026, 7, 1), "2026-07-01T00:00:00"),
        (model_of(datetime), datetime(2026, 7, 1, tzinfo=UTC), "2026-07-01T00:00:00Z"),
    ],
)
def test_a_model_sends_its_own_form(model: Any, value: object, text: object) -> None:
    assert json.loads(encode(model(item=value))) == {"item": text}


@pytest.mark.parametrize(
    ("model", "text", "value"),
    [
        (model_of(Annotated[bytes, pydantic.BeforeValidator(from_base64)]), "+/8AAQ==", CONTENT),
        (model_of(Annotated[bytes, pydantic.BeforeValidator(bytes.fromhex)]), "fbff0001", CONTENT),
        (model_of(Shortened, val_json_bytes="base64"), "YWJj", b"ab"),
        (model_of(Annotated[apus.Utf8Bytes, pydantic.AfterValidator(from_base64)]), "+/8AAQ==", CONTENT),
        (model_of(pydantic.Base64Bytes), "+/8AAQ==", CONTENT),
        (model_of(pydantic.Base64UrlBytes | None), "-_8AAQ==", CONTENT),
        (model_of(pydantic.SecretBytes), "+/8AAQ==", pydantic.SecretBytes(CONTENT)),
        (model_of(Annotated[bytes | int, pydantic.Field(max_length=4)]), "+/8AAQ==", CONTENT),
        (model_of(deque[bytes]), ["+/8AAQ=="], deque([CONTENT])),
        (model_of(Sequence[bytes]), ["+/8AAQ=="], [CONTENT]),
        (model_of(OrderedDict[str, bytes]), {"a": "+/8AAQ=="}, {"a": CONTENT}),
        (model_of(defaultdict[str, list[bytes]]), {"a": ["+/8AAQ=="]}, {"a": [CONTENT]}),
        (model_of(bytes, val_json_bytes="base64"), "-_8AAQ==", CONTENT),
        (model_of(bytes, val_json_bytes="utf8"), "test", b"test"),
    ],
)
def test_a_model_decodes_bytes_once(model: Any, text: object, value: object) -> None:
    assert decode({"item": text}, model).item == value


def test_decorated_conversions_apply_once() -> None:
    class File(pydantic.BaseModel):
        converted: bytes
        plain: bytes

        @pydantic.field_validator("converted", mode="before")
        @classmethod
        def read(cls, text: str) -> bytes:
            return base64.b64decode(text)

        @pydantic.field_serializer("converted")
        def write(self, content: bytes) -> bytes:
            return base64.b64encode(content)

    members = {"converted": "+/8AAQ==", "plain": "+/8AAQ=="}
    file = decode(members, File)
    assert file.converted == file.plain == CONTENT
    assert json.loads(encode(file)) == members


def test_the_content_never_selects_the_encoding() -> None:
    with pytest.raises(apus.UnexpectedResponseError, match="Utf8Bytes"):
        decode({"item": "page 2"}, model_of(bytes))
    for text in ("page", "page 2"):
        assert decode({"item": text}, model_of(bytes | str)).item == text
        model = decode({"item": text}, model_of(apus.Utf8Bytes))
        assert model.item == text.encode()
        assert json.loads(encode(model)) == {"item": text}


@pytest.mark.parametrize("config", [{}, {"ser_json_bytes": "base64"}])
@pytest.mark.parametrize(
    "target",
    [
        list[Annotated[bytes, pydantic.AfterValidator(from_base64)]],
        list[Annotated[bytes | None, pydantic.AfterValidator(from_base64)]],
        list[Annotated[bytes, pydantic.WrapValidator(lambda text, handler: from_base64(handler(text)))]],
        Annotated[list[bytes], pydantic.AfterValidator(lambda texts: list(map(from_base64, texts)))],
        Annotated[
            list[bytes],
            pydantic.AfterValidator(lambda items: items),
            pydantic.PlainSerializer(lambda items: items),
        ],
    ],
)
def test_a_validator_of_bytes_needs_an_encoding(target: Any, config: dict[str, str], fake: FakeNode) -> None:
    model = model_of(target, **config)
    holder = dataclasses.make_dataclass("Holder", [("model", model | None, None)])
    with apus.Client(fake.url, routing=False) as client:
        for returns in (model, dict[str, int] | model, holder):
            with pytest.raises(TypeError, match=r"Model\.item.*val_json_bytes"):
                client.actor("box", "a").call("get", returns=returns)
    assert fake.requests == []


def test_the_validator_of_a_model_receives_the_content() -> None:
    class File(pydantic.BaseModel):
        item: bytes

        @pydantic.model_validator(mode="after")
        def unpack(self) -> Self:
            self.item = zlib.decompress(self.item)
            return self

    assert decode({"item": to_base64(zlib.compress(CONTENT)).decode()}, File).item == CONTENT


def test_the_validator_of_a_stored_checkpoint_receives_the_content_without_an_encoding() -> None:
    assert decode_checkpoint({"item": "page"}, model_of(Shortened)).item == b"pa"
    assert decode_checkpoint({"apus:exact": {"item": "+/8AAQ=="}}, model_of(Shortened)).item == CONTENT[:2]


def test_the_validator_of_a_checkpoint_reverses_a_serializer_only_if_no_bytes_are_decoded() -> None:
    encoded = Annotated[bytes, pydantic.PlainSerializer(to_base64)]
    after = model_of(Annotated[encoded, pydantic.AfterValidator(from_base64)])
    before = model_of(Annotated[encoded, pydantic.BeforeValidator(from_base64)])
    members: dict[str, str] = {"item": "+/8AAQ=="}
    assert decode_checkpoint(members, after).item == CONTENT
    with pytest.raises(TypeError, match='mode="before"'):
        decode_checkpoint({"apus:exact": members}, after)
    assert decode_checkpoint({"apus:exact": members}, before).item == CONTENT


@pytest.mark.parametrize("result", [Any, list[bytes]])
def test_bytes_that_a_serializer_only_reorders_are_base64(result: Any) -> None:
    model = model_of(Annotated[list[bytes], pydantic.PlainSerializer(lambda items: sorted(items), result)])
    assert json.loads(encode(model(item=[CONTENT, b"good"]))) == {"item": ["Z29vZA==", "+/8AAQ=="]}


def test_bytes_that_a_serializer_only_copies_are_base64() -> None:
    class File(pydantic.BaseModel):
        data: bytes

        @pydantic.model_serializer
        def renamed(self) -> dict[str, Any]:
            return {"copied": self.data, "encoded": base64.b64encode(self.data)}

    assert json.loads(encode(File(data=b"good"))) == {"copied": "Z29vZA==", "encoded": "Z29vZA=="}


def test_overridden_methods_apply_and_the_class_stays_unchanged() -> None:
    class File(pydantic.BaseModel):
        data: bytes
        note: str | None = None

        def __init__(self, **members: Any) -> None:
            super().__init__(**members)

        def model_dump(self, **options: Any) -> Any:
            return super().model_dump(exclude_none=True, **options)

    assert encode(File(data=CONTENT)) == b'{"data":"+/8AAQ=="}'
    assert decode({"data": "+/8AAQ=="}, File).data == CONTENT
    assert File(data=b"page").model_dump(mode="json") == {"data": "page"}


@pytest.mark.parametrize(
    "value", [b"page", b"page 2", datetime(2026, 7, 1, 9), Decimal("19.90"), Decimal("7" * 50)]
)
def test_a_checkpoint_keeps_the_json_of_pydantic(value: object) -> None:
    model = model_of(type(value))
    saved = model(item=value)
    released = saved.model_dump(mode="json")
    assert parse(encode_checkpoint([saved])) == [released]
    assert decode_checkpoint(released, model) == saved


@pytest.mark.parametrize("config", [{}, {"ser_json_bytes": "base64"}])
def test_a_checkpoint_keeps_bytes_that_are_not_text(config: dict[str, str]) -> None:
    model = model_of(list[bytes], **config)
    saved = model(item=[b"page", CONTENT])
    assert decode_checkpoint(parse(encode_checkpoint(saved)), model) == saved


def test_a_class_with_the_methods_of_a_model_is_a_result_type() -> None:
    class Adapter:
        @classmethod
        def model_validate_json(cls, text: str) -> Self:
            return cls()

    check_type(Adapter)
    assert isinstance(decode({}, Adapter), Adapter)


def test_a_model_can_contain_a_dataclass_that_names_a_local_type() -> None:
    class Part(pydantic.BaseModel):
        count: int

    @dataclasses.dataclass
    class Line:
        part: "Part"

    class Order(pydantic.BaseModel):
        line: Line

    assert decode({"line": {"part": {"count": 1}}}, Order).line.part.count == 1


@pytest.mark.parametrize("to_json", [pydantic.BaseModel.model_dump_json, pydantic_core.to_json])
def test_an_overridden_model_dump_can_serialize_to_json(to_json: Any) -> None:
    class File(pydantic.BaseModel):
        at: datetime
        data: bytes
        note: str | None = None

        def model_dump(self, **options: Any) -> Any:
            return json.loads(to_json(self, exclude_none=True))

    file = File(at=datetime(2026, 7, 1, tzinfo=UTC), data=CONTENT)
    assert encode(file) == b'{"at":"2026-07-01T00:00:00Z","data":"+/8AAQ=="}'
    assert decode_checkpoint(parse(encode_checkpoint(file)), File) == file


@pytest.mark.parametrize(
    "dump",
    [
        lambda model: json.loads(model.model_copy(deep=True).model_dump_json()),
        lambda model: pydantic.TypeAdapter(type(model)).dump_python(model, mode="json"),
        lambda model: json.loads(pydantic_core.to_json(model)),
        pydantic_core.to_jsonable_python,
        lambda model: pydantic_core.to_jsonable_python(vars(model)),
    ],
)
def test_the_override_of_a_model_with_plain_fields_can_use_any_serializer(dump: Any) -> None:
    class Overridden(model_of(int)):
        def model_dump(self, **options: Any) -> Any:
            return dump(self)

    model = Overridden(item=7)
    assert json.loads(encode(model)) == model.model_dump()
