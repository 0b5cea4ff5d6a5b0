"""Generated models have Pydantic's own JSON in both directions, and never send a masked secret."""

import asyncio
import dataclasses
import io
import json
import threading
from collections.abc import Callable, Iterable, Sequence
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Annotated, Any, TypeAlias

import pydantic
import pytest
from hypothesis import given
from hypothesis import strategies as st
from servers import FakeHandler, FakeNode, json_reply
from typing_extensions import TypedDict
from value_strategies import seeded

import apus
from apus._codec import decode, decode_checkpoint, encode, encode_checkpoint, parse, prepare
from apus._codec.schema import Schema

# A type, and one of its values.
Example: TypeAlias = tuple[Any, Any]
Wrapper: TypeAlias = Callable[[Any, Any], Example]
Cents: TypeAlias = Annotated[
    Decimal,
    pydantic.BeforeValidator(lambda value: Decimal(value) / 100 if isinstance(value, int) else value),
    pydantic.PlainSerializer(lambda amount: int(amount * 100), when_used="json"),
]
NOON: datetime = datetime(2026, 7, 1, 12, tzinfo=UTC)
LEAVES: list[Example] = [
    (Cents, Decimal("40.00")),
    (Decimal, Decimal("19.90")),
    (datetime, NOON),
    (datetime | date | str, "soon"),
    (datetime | date, NOON.date()),
    (Annotated[datetime, pydantic.PlainSerializer(lambda value: value.timestamp())], NOON),
    (Annotated[datetime, pydantic.WrapSerializer(lambda value, handler: handler(value)[:10])], NOON),
    (timedelta, timedelta(seconds=90)),
    (dict[str, str] | list[str], ["a", "b"]),
    (set[int] | list[str], ["b", "a"]),
    (frozenset[int], frozenset({1})),
    (dict[datetime, int], {NOON: 1}),
    (Any, {"a": [1.5, None, NOON, Decimal(1)]}),
    (float, 0.1 + 0.2),
    (str, "**********"),
    (pydantic.Base64Bytes, b"\xff"),
    (apus.Utf8Bytes, b"page"),
    (
        Annotated[pydantic.SecretStr, pydantic.PlainSerializer(lambda key: key.get_secret_value())],
        pydantic.SecretStr("k"),
    ),
]


def in_model(inner: Any, value: Any, **config: Any) -> Example:
    model = pydantic.create_model("Model", item=(inner, pydantic.Field(alias="it")), __config__=config)
    return model, model.model_construct(it=value)


def in_dataclass(inner: Any, value: Any) -> Example:
    holder = dataclasses.make_dataclass("Holder", [("item", inner)])
    return holder, holder(value)


def computed(inner: Any, value: Any) -> Example:
    class Computed(pydantic.BaseModel):
        @pydantic.computed_field(return_type=inner)
        def item(self) -> Any:
            return value

    return Computed, Computed()


def wrapped(inner: Any, value: Any) -> Example:
    class Wrapped(pydantic.BaseModel):
        item: inner

        @pydantic.model_serializer(mode="wrap")
        def tagged(self, handler: Any) -> dict[str, Any]:
            return handler(self) | {"tag": 1}

    return Wrapped, Wrapped.model_construct(item=value)


def subclassed(inner: Any, value: Any) -> Example:
    base = pydantic.create_model("Base", __config__={"polymorphic_serialization": True})
    return base, pydantic.create_model("Derived", __base__=base, item=(inner, ...)).model_construct(
        item=value
    )


def extra(inner: Any, value: Any) -> Example:
    class Open(pydantic.BaseModel, extra="allow"):
        pass

    return Open, Open(other=in_model(inner, value)[1])


WRAPPERS: st.SearchStrategy[list[Wrapper]] = st.lists(
    st.sampled_from(
        [
            in_model,
            in_dataclass,
            computed,
            wrapped,
            extra,
            subclassed if "polymorphic_serialization" in pydantic.ConfigDict.__annotations__ else in_model,
            lambda inner, value: in_model(inner, value, strict=True),
            lambda inner, value: (Sequence[inner], [value]),
            lambda inner, value: (dict[str, inner | None], {"a": value, "b": None}),
            lambda inner, value: (bool | list[inner], [value]),
            lambda inner, value: (TypedDict("Members", {"item": inner}), {"item": value}),
        ]
    ),
    max_size=3,
)


def model_around(example: Example, wrappers: list[Wrapper]) -> Any:
    for wrap in wrappers:
        example = wrap(*example)
    # With the unused bytes, the client cannot simply reuse the serializer and the validator of the class.
    model = pydantic.create_model("Outer", item=(example[0], ...), data=(bytes | None, None))
    return model.model_construct(item=example[1])


def declaration(value: Any) -> dict[str, Any]:
    """Describes a Swift type that has the shape of a JSON value, and a `String` for each scalar."""
    if isinstance(value, dict):
        return {"type": "object", "properties": {name: declaration(item) for name, item in value.items()}}
    if isinstance(value, list):
        return {"type": "array", "items": declaration(value[0])}
    return {"type": "string"}


@seeded(400)
@given(st.sampled_from(LEAVES), WRAPPERS)
def test_a_model_has_the_json_of_pydantic(example: Example, wrappers: list[Wrapper]) -> None:
    model = model_around(example, wrappers)
    text = model.model_dump_json(by_alias=True)
    assert json.loads(encode(model)) == json.loads(text)
    try:
        expected = model.model_validate_json(text)
    except pydantic.ValidationError:
        with pytest.raises(apus.UnexpectedResponseError):
            decode(parse(text.encode()), type(model))
    else:
        assert decode(parse(text.encode()), type(model)) == expected


@seeded(100)
@given(st.sampled_from([bytes, Any, int | bytes]), WRAPPERS)
def test_bytes_are_base64_at_every_depth(target: Any, wrappers: list[Wrapper]) -> None:
    assert encode(model_around((target, b"good"), wrappers)) == encode(
        model_around((str, "Z29vZA=="), wrappers)
    )


@seeded(100)
@given(
    st.sampled_from(
        [
            pydantic.SecretStr,
            pydantic.SecretBytes,
            Any,
            str | pydantic.SecretStr,
            pydantic.SerializeAsAny[pydantic.SecretStr],
            Annotated[pydantic.SecretStr, pydantic.PlainSerializer(lambda key: [key])],
            Annotated[pydantic.SecretStr, pydantic.WrapSerializer(lambda key, handler: handler(key))],
        ]
    ),
    WRAPPERS,
)
def test_a_masked_secret_is_always_rejected(target: Any, wrappers: list[Wrapper]) -> None:
    secret = target(b"k") if target is pydantic.SecretBytes else pydantic.SecretStr("k")
    with pytest.raises(TypeError, match=r"the value\.item.*asterisks"):
        encode(model_around((target, secret), wrappers))


@pytest.mark.filterwarnings("ignore:.*is a String in Swift")
@seeded(100)
@given(st.sampled_from([(bytes, b"good"), (Any, b"good"), (Any, [b"good", "Z29vZA=="])]), WRAPPERS)
def test_bytes_for_a_string_are_text_at_every_depth(example: Example, wrappers: list[Wrapper]) -> None:
    model = model_around(example, wrappers)
    expected = model.model_dump(mode="json", by_alias=True)
    encoded = prepare(model)
    assert encoded.has_model_bytes
    assert json.loads(encoded.as_declared(Schema([declaration(expected)], {}))) == expected


def test_bytes_keys_in_an_untyped_field_are_text_for_a_declared_type() -> None:
    encoded = prepare(in_model(Any, {b"good": {"Z29vZA==": "a"}})[1])
    members = {"it": {"good": {"Z29vZA==": "a"}}}
    with pytest.warns(FutureWarning, match=r"Model\.item"):
        assert json.loads(encoded.as_declared(Schema([declaration(members)], {}))) == members


def test_bytes_keys_of_a_declared_object_are_text() -> None:
    target, model = in_model(dict[bytes, str], {b"good": "a"})
    members = {"it": {"good": "a"}}
    swift = Schema([declaration(members)], {})
    with pytest.warns(FutureWarning, match=r"Model\.item"):
        assert json.loads(prepare(model).as_declared(swift)) == members
        assert decode(members, target, swift) == model


@pytest.mark.filterwarnings("ignore:.*is a String in Swift")
@pytest.mark.parametrize(
    "target", [Iterable[int], Any, Annotated[Iterable[int], pydantic.PlainSerializer(lambda items: [*items])]]
)
def test_an_iterator_keeps_its_items_in_a_second_dump(target: Any) -> None:
    model = pydantic.create_model("Model", items=(target, ...), text=(Any, b"a"))
    encoded = prepare(model(items=iter([1, 2])))
    members = json.loads(encoded.as_declared(Schema([declaration({"text": ""})], {})))
    assert (members["items"], members["text"]) == ([1, 2], "a")


def test_an_iterator_keeps_its_items_in_a_checkpoint_with_binary_data() -> None:
    model = pydantic.create_model("Model", items=(Iterable[int], ...), content=(bytes, b"\xff"))
    [members] = json.loads(encode_checkpoint(model(items=iter([1, 2])))).values()
    assert members["items"] == [1, 2]


def test_a_serializer_consumes_a_custom_iterator_once() -> None:
    class Lines(pydantic.BaseModel):
        files: list[Annotated[Any, pydantic.PlainSerializer(lambda file: file.readline())]]
        content: bytes

    encoded = prepare(Lines(files=[io.StringIO("a\nb")] * 2, content=b"c"))
    with pytest.warns(FutureWarning):
        for _ in range(2):
            members = json.loads(encoded.as_declared(Schema([declaration({"content": ""})], {})))
            assert members == {"files": ["a\n", "b"], "content": "c"}
    checkpoint = encode_checkpoint(Lines(files=[io.StringIO("a\nb")] * 2, content=b"\xff"))
    assert decode_checkpoint(parse(checkpoint), Lines).files == ["a\n", "b"]


@pytest.mark.parametrize("line", ["nan", "invalid"])
def test_a_second_dump_does_not_skip_an_invalid_item_of_a_custom_iterator(line: str) -> None:
    numbers = Annotated[Any, pydantic.PlainSerializer(lambda file: list(map(float, file)))]
    with pytest.raises(ValueError, match=line):
        encode(in_model(numbers, io.StringIO(line))[1])


@pytest.mark.filterwarnings("ignore:.*is a String in Swift")
@pytest.mark.parametrize("encoding", ["hex", "utf8", "base64"])
def test_a_configured_encoding_applies_to_its_own_direction(encoding: str) -> None:
    string = Schema([declaration({"it": ""})], {})
    _, sent = in_model(bytes, b"good", val_json_bytes=encoding)
    assert prepare(sent).has_model_bytes
    assert encode(sent) == b'{"it":"Z29vZA=="}'
    assert prepare(sent).as_declared(string) == b'{"it":"good"}'
    target, received = in_model(bytes, b"good", ser_json_bytes=encoding)
    assert decode({"it": "Z29vZA=="}, target) == received
    assert decode({"it": "good"}, target, string) == received
    for saved in (sent, received):
        assert decode_checkpoint(parse(encode_checkpoint(saved)), type(saved)) == saved


@pytest.mark.parametrize("encoding", ["hex", "utf8"])
def test_a_checkpoint_keeps_the_bytes_of_a_model_that_is_serialized_by_its_class(encoding: str) -> None:
    inner_type, inner = in_model(bytes, b"good", val_json_bytes=encoding)
    target, saved = in_model(Annotated[inner_type, pydantic.SerializeAsAny()], inner)
    assert decode_checkpoint(parse(encode_checkpoint(saved)), target) == saved


def test_a_validator_can_reverse_a_configured_hexadecimal_encoding() -> None:
    digest = Annotated[bytes, pydantic.AfterValidator(lambda text: bytes.fromhex(text.decode()))]
    target, model = in_model(digest, b"good", ser_json_bytes="hex")
    assert decode(parse(encode(model)), target) == model


@pytest.mark.parametrize("encoding", ["hex", "utf8", "base64"])
def test_pydantic_chooses_between_text_and_configured_bytes(encoding: str) -> None:
    target, _ = in_model(bytes | str, None, val_json_bytes=encoding)
    assert decode({"it": "6162"}, target) == target.model_validate_json('{"it": "6162"}')


def test_a_nested_model_can_have_a_string_in_one_place_and_data_in_another() -> None:
    part_type, part = in_model(bytes, b"good")
    target = pydantic.create_model("Whole", text=(part_type, ...), data=(part_type, ...))
    model = target(text=part, data=part)
    members = {"text": {"it": "good"}, "data": {"it": "Z29vZA=="}}
    declared = declaration(members)
    declared["properties"]["data"]["properties"]["it"]["format"] = "byte"
    swift = Schema([declared], {})
    with pytest.warns(FutureWarning):
        assert json.loads(prepare(model).as_declared(swift)) == members
        assert decode(members, target, swift) == model


@pytest.mark.filterwarnings("ignore:.*is a String in Swift")
def test_a_recursive_field_for_both_a_string_and_data_is_rejected() -> None:
    class Link(pydantic.BaseModel):
        item: bytes
        next: "Link | None" = None

    members = {"item": "good", "next": {"item": "good", "next": {"item": "good"}}}
    declared = declaration(members)
    declared["properties"]["next"]["properties"]["item"]["format"] = "byte"
    with pytest.raises(apus.UnexpectedResponseError, match="both a String and Data"):
        decode(members, Link, Schema([declared], {}))


def test_text_keys_can_alternate_with_values_unless_a_union_accepts_the_list() -> None:
    class Names(pydantic.BaseModel):
        names: dict[str, str]
        either: dict[str, str] | list[str]

    class Lists(pydantic.BaseModel):
        names: list[str]

    members = {"names": ["a", "b"], "either": ["a", "b"]}
    for target in (Names, Names | None, Names | int):
        assert decode(members, target) == Names(names={"a": "b"}, either=["a", "b"])
    assert decode(members, Names | Lists) == Lists(names=["a", "b"])


@pytest.mark.parametrize("status", [200, 403, 404])
def test_only_bytes_need_the_document_and_calls_share_one_download(
    fake: FakeNode, status: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("apus._declared_types.LIFETIME_SECONDS", 600)
    monkeypatch.setattr("apus._session.FIRST_ATTEMPT_SECONDS", 60)
    monkeypatch.setattr("apus._session.LINK_SILENCE_SECONDS", 60)
    downloads: list[str] = []

    def respond(request: FakeHandler) -> object:
        if request.command == "POST":
            return json_reply({"output": json.loads(request.body)["it"]})
        downloads.append(request.path)
        return json_reply({"x-streams": {}}, status)

    async def call_together() -> None:
        async with apus.AsyncClient(fake.url, routing=False, timeout=120) as client:
            actor = client.actor("box", "a")
            assert await actor.call("put", in_model(Decimal, Decimal("1.50"))[1]) == "1.50"
            assert await actor.call("put", in_model(apus.Utf8Bytes, b"a")[1]) == "a"
            assert not downloads
            calls = [actor.call("put", in_model(bytes, b"a")[1]) for _ in range(4)]
            assert await asyncio.gather(*calls) == ["YQ=="] * 4

    fake.replies = [respond] * 20
    asyncio.run(call_together())
    assert len(downloads) == 1


def test_an_outage_of_the_document_delays_the_call(fake: FakeNode) -> None:
    fake.replies = [json_reply({}, 503), None, json_reply({"x-streams": {}}), json_reply({"output": 1})]
    with apus.Client(fake.url, routing=False, timeout=120) as client:
        assert client.actor("box", "a").call("put", in_model(bytes, b"a")[1]) == 1
    assert [request.command for request in fake.requests] == ["GET", "GET", "GET", "POST"]


def test_a_call_is_not_sent_if_the_document_does_not_arrive_in_time(fake: FakeNode) -> None:
    finished = threading.Event()
    fake.replies = [lambda _: finished.wait(600) and None] * 20
    try:
        with (
            apus.Client(fake.url, routing=False, timeout=0.5) as client,
            pytest.raises(apus.RequestTimeoutError, match="need the Swift types"),
        ):
            client.actor("box", "a").call("put", in_model(bytes, b"a")[1])
    finally:
        finished.set()
    assert "POST" not in [request.command for request in fake.requests]
