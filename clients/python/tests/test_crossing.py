"""Sends generated values through a real node, a worker and the JavaScript client."""

import asyncio
import copy
import dataclasses
import json
import random
import subprocess
import sys
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from types import ModuleType
from typing import Any, Literal
from uuid import UUID

import pydantic
import pytest
from hypothesis import given
from hypothesis import strategies as st
from servers import TOKEN, Node, Process, wait_until
from value_strategies import DATES, DECIMALS, FLOATS, INTEGERS, TEXTS, seeded

import apus
from apus._address import Address
from apus._codec import decode, encode, parse
from apus._pipeline import _Pipeline
from apus._pool import PooledTransport

# The Python type and the values of each property of `Sample` in ValueKinds.swift.
FIELDS: dict[str, tuple[Any, st.SearchStrategy[Any]]] = {
    "flag": (bool, st.booleans()),
    "text": (str, TEXTS),
    "integer": (int, INTEGERS),
    "unsigned": (int, st.integers(0, 2**64 - 1)),
    "double": (float, FLOATS),
    "amount": (Decimal, DECIMALS),
    "date": (datetime, DATES),
    "data": (bytes, st.binary()),
    "id": (UUID, st.uuids()),
    "color": (Literal["red", "green"], st.sampled_from(["red", "green"])),
    "tags": (set[int], st.sets(INTEGERS, max_size=3)),
    "matrix": (list[list[float | None]], st.lists(st.lists(FLOATS | st.none(), max_size=3), max_size=2)),
    "byName": (dict[str, bytes], st.dictionaries(TEXTS, st.binary(), max_size=1)),
    "byNumber": (dict[int, Decimal], st.dictionaries(INTEGERS, DECIMALS, max_size=2)),
}
SAMPLES: st.SearchStrategy[dict[str, Any]] = st.fixed_dictionaries(
    {}, optional={name: values for name, (_, values) in FIELDS.items()}
)
LIMITS: dict[str, list[Any]] = {
    "text": ["", "\0\u2028\U0010ffff", "\ufeffa", "e\u0301", "1E+000", '\\"'],
    "integer": [-(2**63), 2**63 - 1, 2**53 + 1],
    "unsigned": [2**64 - 1],
    "double": [5e-324, sys.float_info.max, -0.0, 2.0**53, 2.0**63, 0.1 + 0.2],
    "amount": list(
        map(
            Decimal,
            [
                "1.234567890123456789",
                "9" * 38,
                "1e-128",
                "9" * 38 + "e127",
                "-0.00",
                2**128 - 1,
                "1." + "0" * 200,
            ],
        )
    ),
    "date": [
        datetime.min.replace(tzinfo=UTC),
        datetime.max.replace(tzinfo=UTC),
        datetime(2026, 12, 31, 23, 59, 59, 999_999, UTC),
        datetime(2001, 1, 1, 0, 0, 0, 1, UTC),
        datetime(1900, 1, 1, tzinfo=timezone(timedelta(minutes=19, seconds=32))),
    ],
    "data": [b"", b"password", bytes(range(256))],
    "byName": [{"__proto__": b"", "toJSON": b"", "": b""}],
}
EXTREMES: list[dict[str, Any]] = [{name: value} for name, values in LIMITS.items() for value in values]


def sample_class() -> type:
    return dataclasses.make_dataclass(
        "Sample", [(name, each | None, None) for name, (each, _) in FIELDS.items()]
    )


Plain: type = sample_class()
Model: type = pydantic.create_model(
    "Sample", **{name: (each | None, None) for name, (each, _) in FIELDS.items()}
)
FORMS: list[type] = [Plain, Model, pydantic.dataclasses.dataclass(sample_class())]


@pytest.fixture(scope="module")
def values_node(folder: Path, services: Process) -> Iterator[Node]:
    with Node("steered-shop", folder / "values", services, RELEASE="values") as node:
        node.wait_until_listening()
        yield node


@pytest.fixture(scope="module")
def values_client(values_node: Node) -> Iterator[apus.Client]:
    with apus.Client(values_node.url, token=TOKEN, timeout=120) as client:
        yield client


@pytest.fixture(scope="module")
def actors(values_node: Node) -> ModuleType:
    module = ModuleType("actors")
    exec(values_node.http.get("/api/actors.py").text, vars(module))
    return module


def check_crossing(client: apus.Client, sample: dict[str, Any]) -> None:
    actor = client.actor("echo", "python")
    for form in FORMS:
        assert actor.call("echo", form(**sample), returns=form) == form(**sample)
    untyped = actor.call("echo", sample)
    assert actor.call("echo", untyped, returns=Plain) == Plain(**sample)

    received = json.loads(actor.call("show", Model(**sample)), parse_float=Decimal)
    assert received.get("amount") == sample.get("amount")
    assert bytes(received.get("data", [])) == sample.get("data", b"")


@pytest.mark.parametrize("sample", EXTREMES, ids=lambda sample: next(iter(sample)))
def test_extreme_values_return_unchanged(values_client: apus.Client, sample: dict[str, Any]) -> None:
    check_crossing(values_client, sample)


@seeded(80)
@given(sample=SAMPLES)
def test_generated_values_return_unchanged(values_client: apus.Client, sample: dict[str, Any]) -> None:
    check_crossing(values_client, sample)


def test_the_same_values_pass_through_javascript(values_node: Node) -> None:
    # The node sends the long text in pieces, which must not split a character.
    samples = [*EXTREMES, {"text": "a\u00e9\U0001f600" * 10_000}]

    @seeded(80)
    @given(SAMPLES)
    def collect(sample: dict[str, Any]) -> None:
        samples.append(sample)

    collect()
    program = Path(__file__).parents[2] / "javascript/test/support/echo-values.js"
    # Debian 12 has Node.js 18, which provides these globals only on request.
    is_old = subprocess.check_output(["node", "--version"]).startswith(b"v18.")
    flags = ["--experimental-global-webcrypto", "--experimental-global-customevent"] if is_old else []
    command = ["node", *flags, program, values_node.url, TOKEN]
    output = subprocess.check_output(command, input=b"\n".join(map(encode, samples)), timeout=600)
    for sample, line in zip(samples, output.splitlines(), strict=True):
        assert decode(parse(line), Plain) == Plain(**sample)


def test_values_pass_through_a_job_and_its_checkpoint(values_node: Node, values_client: apus.Client) -> None:
    class Batch(pydantic.BaseModel):
        children: list[Model]

    worker = apus.Worker(values_node.url, token=TOKEN)

    @worker.task("convert")
    def convert(job: apus.Job, batch: Batch) -> Batch:
        if saved := job.checkpoint_as(Batch):
            return saved
        job.heartbeat(checkpoint=batch)
        raise apus.RetryAfter(0)

    async def relay(batch: Batch) -> Batch:
        serving = asyncio.create_task(worker.serve())
        try:
            actor = values_client.actor("relay", "a")
            actor.create(batch)
            return await asyncio.to_thread(actor.result, returns=Batch, timeout=120)
        finally:
            worker.stop()
            await serving

    assert asyncio.run(relay(Batch(children=EXTREMES))) == Batch(children=EXTREMES)


def test_a_workers_websocket_returns_the_same_values_as_http(
    values_node: Node, values_client: apus.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("apus._pipeline.REPLY_SECONDS", 120)
    generator = random.Random(1)
    seconds = [-63_145_526_400, -63_140_400_000.5, -63_114_076_800, 252_423_993_599.99997, -1e-7, 0, 1 / 128]
    for _ in range(400):
        number = generator.uniform(-6, 25) * 10 ** generator.randint(-6, 10)
        seconds.append(round(number, generator.choice([0, 3, 6, 12])))
    sample = {
        "children": EXTREMES + [{"date": parse(f"{Decimal(repr(each)):f}E+000".encode())} for each in seconds]
    }

    async def echo() -> Any:
        pipeline = _Pipeline(values_node.url, TOKEN, PooledTransport(None))
        await asyncio.to_thread(wait_until, lambda: pipeline.is_ready)
        reply = await pipeline.call(Address("echo", ("python",)), "echo", encode(sample))
        pipeline.close("the test has ended")
        return reply["output"]["children"]

    expected = values_client.actor("echo", "python").call("echo", sample)["children"]
    for received, wanted in zip(asyncio.run(echo()), expected, strict=True):
        assert received == wanted


def test_generated_types_describe_what_arrives(values_client: apus.Client, actors: ModuleType) -> None:
    now = datetime(2026, 7, 1, 9, 0, 0, 123_456, UTC)
    sample = {
        "createdAt": now,
        "outcome": {"paid": {"amount": Decimal("0.1"), "at": now}},
        "byID": [UUID(int=1), str(UUID(int=2))],
    }
    assert actors.EchoActor(values_client, "typed").call_echo(sample) == sample


def test_remote_dates_are_sent_back_unchanged(values_client: apus.Client, actors: ModuleType) -> None:
    actor = actors.EchoActor(values_client, "remote")
    before = actor.create().state
    sample = actor.state()["sample"]
    assert sample == {"date": datetime.min.replace(tzinfo=UTC), "createdAt": datetime.max.replace(tzinfo=UTC)}
    actor.call_store(copy.deepcopy(sample))
    assert actor.describe().state == before


@pytest.mark.parametrize("sample", [{"created_at": "2026-07-01"}, {"date": 1_798_761_600.5}])
def test_generated_types_reject_what_a_node_would_misread(
    values_client: apus.Client, actors: ModuleType, sample: dict[str, Any]
) -> None:
    with pytest.raises(ValueError, match=next(iter(sample))):
        actors.EchoActor(values_client, "typed").call_store(sample)


@pytest.mark.parametrize(
    ("sample", "problem"),
    [
        ({"date": 1_798_761_600}, '"date".*bare number'),
        ({"createdAt": 1_798_761_600_000_000}, '"createdAt".*bare number'),
        ({"single": 1e-60}, '"single".*too small'),
        ({"amount": 1e300}, '"amount".*too large'),
        ({"integer": 2**63}, '"integer"'),
        ({"integer": "1.5"}, '"integer"'),
        ({"amount": "7" * 40}, '"amount".*can hold'),
        ({"amount": "1e-129"}, '"amount".*can hold'),
        ({"amount": "NaN"}, '"amount"'),
        ({"byNumber": {1: 1, "1": 2}}, '"1"'),
    ],
)
def test_the_node_names_a_field_that_it_rejects(
    values_client: apus.Client, sample: dict[str, Any], problem: str
) -> None:
    with pytest.raises(apus.InvalidRequestError, match=problem):
        values_client.actor("echo", "rejected").call("store", sample)


def test_the_node_names_a_duplicate_key(values_node: Node) -> None:
    body = '{"byName":{"caf\u00e9":"","cafe\u0301":""}}'
    response = values_node.http.post("/v2/actors/echo/a/actions/echo", content=body)
    assert "cafe\u0301" in response.json()["error"]["message"]


def test_the_decimal_of_a_model_also_reaches_a_string(values_client: apus.Client) -> None:
    class Price(pydantic.BaseModel):
        text: Decimal
        flag: int | None = None

    actor = values_client.actor("echo", "price")
    actor.call("store", Price(text="19.90"))
    assert actor.describe().state["sample"] == {"text": "19.90"}
    with pytest.raises(apus.InvalidRequestError, match="flag"):
        actor.call("store", Price(text="1", flag=5))


def model_with(**values: Any) -> Any:
    fields = {name: (type(value), ...) for name, value in values.items()}
    return pydantic.create_model("Fields", **fields)(**values)


@seeded(40)
@given(
    field=st.tuples(st.just(apus.Utf8Bytes), st.sampled_from([b"test", b"dGVzdA=="]) | TEXTS.map(str.encode))
    | st.tuples(st.just(Decimal), DECIMALS)
    | st.tuples(st.just(pydantic.NaiveDatetime), st.datetimes())
)
def test_a_string_receives_the_text_of_pydantic(values_client: apus.Client, field: tuple[Any, Any]) -> None:
    model = pydantic.create_model(
        "Fields", text=field, data=(bytes, b"test"), amount=(Decimal, Decimal("1.5"))
    )()
    actor = values_client.actor("echo", "text")
    expected = {"text": model.model_dump(mode="json")["text"], "data": list(b"test"), "amount": 1.5}
    assert json.loads(actor.call("show", model)) == expected
    assert actor.call("echo", model, returns=type(model)) == model


def test_a_string_receives_the_base64_that_a_model_has_chosen(values_client: apus.Client) -> None:
    class File(pydantic.BaseModel, ser_json_bytes="base64"):
        text: bytes
        data: bytes

    echoed = values_client.actor("echo", "text").call("echo", File(text=b"\xfb\xff", data=b"\xfb\xff"))
    assert echoed == {"text": "-_8=", "data": "+/8="}


def test_untyped_bytes_are_base64_for_every_swift_type(values_client: apus.Client) -> None:
    model = pydantic.create_model("Untyped", text=(Any, b"page"), data=(Any, b"page"))
    echoed = values_client.actor("echo", "text").call("echo", model())
    assert echoed == {"text": "cGFnZQ==", "data": "cGFnZQ=="}


def test_the_decimal_of_a_model_reaches_every_numeric_type(values_client: apus.Client) -> None:
    model = model_with(integer=Decimal("40.00"), double=Decimal("0.1"), single=Decimal("5E+1"))
    assert values_client.actor("echo", "text").call("echo", model) == {
        "integer": 40,
        "double": 0.1,
        "single": 50,
    }


class Page(pydantic.BaseModel):
    text: apus.Utf8Bytes
    data: bytes


def repeat_page(job: apus.Job, page: Page) -> Page:
    job.emit(page)
    return Page(text=page.text + page.data, data=page.text)


@pytest.mark.parametrize("process", [False, True])
def test_a_job_tells_strings_from_data(values_node: Node, values_client: apus.Client, process: bool) -> None:
    worker = apus.Worker(values_node.url, token=TOKEN)
    worker.task("convert", process=process)(repeat_page)
    actor = values_client.actor("relay", f"page-{process}")
    page = Page(text=b"page", data=b"four")
    actor.create(page)

    async def relay() -> Page:
        serving = asyncio.create_task(worker.serve())
        try:
            return await asyncio.to_thread(actor.result, returns=Page, timeout=120)
        finally:
            worker.stop()
            await serving

    assert asyncio.run(relay()) == Page(text=b"pagefour", data=b"page")
    assert actor.result() == {"text": "pagefour", "data": "cGFnZQ=="}
    for returns, expected in [(Page, page), (None, {"text": "page", "data": "Zm91cg=="})]:
        with actor.stream("drafts", returns=returns) as events:
            assert next(events.values()) == expected
