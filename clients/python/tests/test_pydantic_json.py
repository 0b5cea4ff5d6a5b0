"""Generated models have Pydantic's own JSON in both directions, and never send a masked secret."""

import dataclasses
import json
from collections.abc import Callable, Sequence
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Annotated, Any, TypeAlias

import pydantic
import pytest
from hypothesis import given
from hypothesis import strategies as st
from servers import FakeNode, json_reply
from typing_extensions import TypedDict
from value_strategies import seeded

import apus
from apus._codec import decode, decode_checkpoint, encode, encode_checkpoint, parse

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


@pytest.mark.parametrize("encoding", ["hex", "utf8", "base64"])
def test_a_configured_encoding_applies_to_its_own_direction(encoding: str) -> None:
    _, sent = in_model(bytes, b"good", val_json_bytes=encoding)
    assert encode(sent) == b'{"it":"Z29vZA=="}'
    target, received = in_model(bytes, b"good", ser_json_bytes=encoding)
    assert decode({"it": "Z29vZA=="}, target) == received
    for saved in (sent, received):
        assert decode_checkpoint(parse(encode_checkpoint(saved)), type(saved)) == saved


@pytest.mark.parametrize("encoding", ["hex", "utf8"])
def test_a_checkpoint_keeps_the_bytes_of_a_model_that_is_serialized_by_its_class(encoding: str) -> None:
    inner_type, inner = in_model(bytes, b"good", val_json_bytes=encoding)
    target, saved = in_model(Annotated[inner_type, pydantic.SerializeAsAny()], inner)
    assert decode_checkpoint(parse(encode_checkpoint(saved)), target) == saved


@pytest.mark.parametrize("encoding", ["hex", "utf8", "base64"])
def test_pydantic_chooses_between_text_and_configured_bytes(encoding: str) -> None:
    target, _ = in_model(bytes | str, None, val_json_bytes=encoding)
    assert decode({"it": "6162"}, target) == target.model_validate_json('{"it": "6162"}')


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


def test_a_call_with_bytes_is_one_request(fake: FakeNode) -> None:
    target, model = in_model(bytes, b"a")
    fake.replies = [json_reply({"output": {"it": "YQ=="}})]
    with apus.Client(fake.url, routing=False, timeout=120) as client:
        assert client.actor("box", "a").call("put", model, returns=target) == model
    assert [request.body for request in fake.requests] == [b'{"it":"YQ=="}']
