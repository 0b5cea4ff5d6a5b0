"""Checked by mypy and never run: both interfaces must infer the types of results."""

from typing import Any, assert_type

import apus


def synchronous(client: apus.Client) -> None:
    actor = client.actor("counter", "a")
    assert_type(actor.call("increment", 1), Any)
    assert_type(actor.call("increment", 1, returns=int), int)
    assert_type(actor.result(returns=list[str]), list[str])
    assert_type(next(actor.events("said", returns=str)), apus.Event[str])
    assert_type(next(actor.stream("progress", returns=int)).value, int | None)
    assert_type(next(actor.call_stream("export")), Any)
    assert_type(next(actor.events("said")).value, Any)
    assert_type(actor.blobs.store(b""), apus.Blob)
    assert_type(list(client.search({"kind": ["order"], "attr.total.gte": 1})), list[apus.ActorInfo])
    actor.send("requests", 1, delay="soon")  # type: ignore[arg-type]


async def asynchronous(client: apus.AsyncClient) -> None:
    actor = client.actor("counter", "a")
    assert_type(await actor.call("increment", 1), Any)
    assert_type(await actor.request("requests", 1, returns=int), int)
    async with actor.call_stream("export", returns=str) as values:
        assert_type(await anext(values), str)


async def handlers(job: apus.Job[int], later: apus.AsyncJob[int], untyped: apus.Job) -> None:
    job.emit(1, checkpoint="any value")
    job.emit("1")  # type: ignore[arg-type]
    await later.emit("1")  # type: ignore[arg-type]
    untyped.emit("1")
