"""A model's date needs a time zone, unless its type says otherwise or only Python reads it."""

import json
from datetime import UTC, date, datetime
from typing import Annotated, Any

import pydantic
import pytest
from servers import FakeNode
from test_model_forms import model_of

import apus
from apus._codec import decode, decode_checkpoint, encode, encode_checkpoint, parse
from apus._job import success

NAIVE: datetime = datetime(2026, 7, 1, 9)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (datetime, NAIVE),
        (datetime | None, NAIVE),
        (date | datetime | str, NAIVE),
        (list[datetime], [NAIVE.replace(tzinfo=UTC), NAIVE]),
        (dict[datetime, int], {NAIVE: 1}),
        (Any, {"at": [NAIVE]}),
        (model_of(datetime), {"item": NAIVE}),
        (pydantic.Json[datetime], '"2026-07-01T09:00:00"'),
        (Annotated[datetime, pydantic.PlainSerializer(lambda value: value)], NAIVE),
        (Annotated[datetime, pydantic.WrapSerializer(lambda value, handler: handler(value)[:19])], NAIVE),
    ],
)
def test_a_date_without_a_time_zone_is_rejected(annotation: Any, value: object) -> None:
    model: Any = model_of(annotation)(item=value)
    for whole in (model, [model, {date.min: 1}]):
        with pytest.raises(ValueError, match=r"Model\.item.*no time zone; set tzinfo"):
            encode(whole)


def test_the_request_is_not_sent_and_the_output_fails_the_step(fake: FakeNode) -> None:
    model: Any = model_of(datetime)(item=NAIVE)
    with apus.Client(fake.url, routing=False) as client, pytest.raises(ValueError, match="no time zone"):
        client.actor("box", "a").call("put", model)
    assert fake.requests == []
    with pytest.raises(apus.Unretryable, match="no time zone"):
        success(model)


def test_a_checkpoint_keeps_a_date_without_a_time_zone() -> None:
    stored: dict[str, str] = {"item": "2026-07-01T09:00:00"}
    restored: Any = decode_checkpoint(stored, model_of(datetime))
    assert restored.item == NAIVE
    assert json.loads(encode_checkpoint(restored)) == stored


@pytest.mark.parametrize("number", [b"915000000000E+000", b"-99000000000.5E+000"])
@pytest.mark.parametrize("target", [None, dict[str, datetime], model_of(datetime)])
def test_a_remote_date_is_sent_back_with_its_marker(number: bytes, target: Any) -> None:
    content: bytes = b'{"item":%s}' % number
    assert encode(decode(parse(content), target)) == content
