"""Checking a model against a generated type does not change the JSON that is sent."""

import asyncio
import json
from datetime import datetime
from typing import Any, TypedDict

import pydantic
import pytest
from servers import FakeNode, json_reply

import apus
from apus import typed
from apus._address import Address
from apus._codec import checked
from apus._job import Assignment, Handler


class Batch(TypedDict):
    items: list[int]
    sentAt: datetime | None


class Items(pydantic.BaseModel):
    items: list[int]


class Box(typed.TypedActor[apus.Client, Any, Batch, None]):
    kind = "box"
    call = typed.Action[Batch, None]("put")
    send = typed.Send[Batch, None]("batches")
    request = typed.Request[Batch, None]("batches")


def test_each_generated_method_sends_a_model(fake: FakeNode) -> None:
    fake.replies = [json_reply({}), *[json_reply({"id": 1, "output": None, "response": None})] * 4]
    with apus.Client(fake.url, routing=False) as client:
        box = Box(client, "a")
        box.create(Items(items=[1]))
        box.call(Items(items=[2]))
        box.send(Items(items=[3]))
        box.send(Items(items=[4]), dedup_key="k")
        box.request(Items(items=[5]))
    *bodies, request = [json.loads(each.body) for each in fake.requests]
    assert bodies == [
        {"items": [1]},
        {"items": [2]},
        {"body": {"items": [3]}},
        {"body": {"items": [4]}, "dedupKey": "k"},
    ]
    assert (request["body"], request["wait"]) == ({"items": [5]}, True)


def test_the_output_of_a_generated_task_can_be_a_model() -> None:
    async def produce(job: apus.AsyncJob, _: None) -> Items:
        return Items(items=[1, 2])

    document = {"attempt": 1, "step": "produce", "idempotencyKey": "k"}
    assignment = Assignment("produce", Address("box", ("a",)), document)
    outcome = Handler(produce, None, Batch).run_async(apus.AsyncJob(assignment, None), assignment)
    assert asyncio.run(outcome) == b'"output":{"items":[1,2]}'


@pytest.mark.parametrize(("name", "problem"), [("sent_at", "calls 'sentAt'"), ("sentAt", "is the number")])
def test_a_mistake_in_or_after_a_model_is_rejected(name: str, problem: str) -> None:
    model = pydantic.create_model("Mistaken", **{name: (int, 1_800_000_000)})()
    for mistaken in (model, model.model_dump()):
        with pytest.raises(ValueError, match=rf"the input\[1\].* {problem}"):
            checked([Items(items=[]), mistaken], list[Batch], "the input")
