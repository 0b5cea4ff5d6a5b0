"""Checking a model against a generated type does not change the JSON that is sent."""

import asyncio
import json
from collections.abc import Iterable
from datetime import datetime
from typing import Any, TypedDict

import pydantic
import pytest
from hypothesis import given
from hypothesis import strategies as st
from servers import FakeNode, json_reply
from value_strategies import seeded

import apus
from apus import typed
from apus._address import Address
from apus._codec import checked, encode, prepare
from apus._codec.schema import Schema
from apus._job import Assignment, Handler


class Batch(TypedDict):
    items: list[int]
    sentAt: datetime | None


class Lazy(pydantic.BaseModel):
    items: Iterable[int]


class Serialized(Lazy):
    @pydantic.model_serializer
    def listed(self) -> dict[str, Any]:
        return {"items": list(self.items)}


class Box(typed.TypedActor[apus.Client, Any, Batch, None]):
    kind = "box"
    call = typed.Action[Batch, None]("put")
    send = typed.Send[Batch, None]("batches")
    request = typed.Request[Batch, None]("batches")


@seeded(100)
@given(st.lists(st.tuples(st.sampled_from([Lazy, Serialized, dict]), st.lists(st.integers()))))
def test_a_checked_value_keeps_the_items_of_its_iterators(batches: list[tuple[Any, list[int]]]) -> None:
    value = checked([kind(items=items) for kind, items in batches], list[Batch], "the input")
    assert json.loads(encode(value)) == [{"items": items} for _, items in batches]


@pytest.mark.parametrize("kind", [Lazy, Serialized])
def test_each_generated_method_sends_the_items_of_an_iterator(fake: FakeNode, kind: type[Lazy]) -> None:
    fake.replies = [json_reply({}), *[json_reply({"id": 1, "output": None, "response": None})] * 4]
    with apus.Client(fake.url, routing=False) as client:
        box = Box(client, "a")
        box.create(kind(items=[1]))
        box.call(kind(items=[2]))
        box.send(kind(items=[3]))
        box.send(kind(items=[4]), dedup_key="k")
        box.request(kind(items=[5]))
    *bodies, request = [json.loads(each.body) for each in fake.requests]
    assert bodies == [
        {"items": [1]},
        {"items": [2]},
        {"body": {"items": [3]}},
        {"body": {"items": [4]}, "dedupKey": "k"},
    ]
    assert (request["body"], request["wait"]) == ({"items": [5]}, True)


@pytest.mark.parametrize("kind", [Lazy, Serialized])
def test_the_output_of_a_generated_task_keeps_the_items_of_an_iterator(kind: type[Lazy]) -> None:
    async def produce(job: apus.AsyncJob, _: None) -> Lazy:
        return kind(items=[1, 2])

    document = {"attempt": 1, "step": "produce", "idempotencyKey": "k"}
    assignment = Assignment("produce", Address("box", ("a",)), document)
    outcome = Handler(produce, None, Batch).run_async(apus.AsyncJob(assignment, None), assignment)
    assert asyncio.run(outcome) == b'"output":{"items":[1,2]}'


@pytest.mark.parametrize(("name", "problem"), [("sent_at", "calls 'sentAt'"), ("sentAt", "is the number")])
def test_a_mistake_in_or_after_a_model_is_rejected(name: str, problem: str) -> None:
    model = pydantic.create_model("Mistaken", **{name: (int, 1_800_000_000)})()
    for mistaken in (model, model.model_dump()):
        with pytest.raises(ValueError, match=rf"the input\[1\].* {problem}"):
            checked([Lazy(items=[]), mistaken], list[Batch], "the input")


def test_the_bytes_of_a_checked_message_can_be_a_string() -> None:
    model = pydantic.create_model("Page", __base__=Lazy, text=(bytes, b"page"))(items=[1])
    message = prepare(checked(model, Batch, "the input")).as_member("body", {"wait": True})
    swift = Schema([{"properties": {"body": {"properties": {"text": {"type": "string"}}}}}], {})
    with pytest.warns(FutureWarning):
        assert message.as_declared(swift) == b'{"body":{"items":[1],"text":"page"},"wait":true}'
