"""Every operation against a single node."""

import asyncio
import io
import pickle
import random
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import pydantic
import pytest
from servers import TOKEN, Node, Process, free_address, wait_until

import apus

PART = 256 << 10


@dataclass
class Total:
    count: int


class Change(pydantic.BaseModel):
    amount: int = pydantic.Field(serialization_alias="delta")


def test_a_request_that_outlasts_its_polls_is_sent_once(client, monkeypatch):
    monkeypatch.setattr("apus._actor.POLL_MILLISECONDS", 1)
    counter = client.actor("counter", "polled")
    assert [counter.request("requests", {"delta": 1})["count"] for _ in range(3)] == [1, 2, 3]


def test_actions_and_queues_accept_and_return_typed_values(client):
    counter = client.actor("counter", "typed")
    assert counter.call("increment", 4) == 4
    assert counter.request("requests", Change(amount=2), returns=Total) == Total(6)
    first = counter.send("requests", {"delta": 100}, delay=3600)
    assert counter.send("requests", {"delta": 1}, dedup_key="once", priority=9) > first
    counter.send("requests", {"delta": 1}, dedup_key="once", priority=9)
    assert counter.request("requests", {"delta": 0}) == {"count": 7}
    assert counter.describe().state == {"count": 7}
    counter.destroy()
    with pytest.raises(apus.NotFoundError):
        counter.describe()


@pytest.mark.parametrize(
    "key", ["", ".", "..", "a/b", "a,b", ["a", "b"], ["", ""], "50% +?#&", "🛒 é\n", ["x", "actions"], "%2C"]
)
def test_every_key_addresses_its_own_actor(client, key):
    counter = client.actor("counter", key)
    assert counter.call("increment", 1) == 1
    assert counter.describe().key == ((key,) if isinstance(key, str) else tuple(key))


def test_a_chosen_idempotency_key_makes_a_repeated_call_harmless(client):
    counter = client.actor("counter", "repeated")
    assert [counter.call("increment", 1, idempotency_key="größe 1") for _ in range(2)] == [1, 1]
    with pytest.raises(apus.InvalidRequestError, match="idempotency_key_reused"):
        counter.call("increment", 2, idempotency_key="größe 1")


def test_errors_have_types_and_codes(client, node):
    counter = client.actor("counter", "errors")
    with pytest.raises(apus.NotFoundError) as caught:
        counter.call("decrement")
    copy = pickle.loads(pickle.dumps(caught.value))
    assert (type(copy), copy.group, copy.code) == (apus.NotFoundError, "actor", "action_not_found")
    assert "increment" in copy.metadata["known"]
    with pytest.raises(apus.InvalidRequestError):
        counter.call("increment", "one")
    with pytest.raises(apus.UnexpectedResponseError, match="succeeded, but the result is 1, not str"):
        counter.call("increment", 1, returns=str)
    with apus.Client(node.url, token="wrong") as stranger, pytest.raises(apus.AccessError):
        stranger.actor("counter", "errors").describe()


def test_typed_settings_tolerate_surrounding_whitespace(node):
    with apus.Client(f" {node.address}/ , {node.url}\n", token=lambda: f"{TOKEN}\n") as client:
        assert client.actor("counter", "whitespace").call("increment", 1) == 1


def test_a_run_can_be_awaited_and_cancelled(client):
    approved, cancelled = client.actor("order", "approved"), client.actor("order", "cancelled")
    assert approved.create({"customer": "ada"}).state["customer"] == "ada"
    with pytest.raises(apus.RequestTimeoutError):
        approved.result(timeout=0.3)
    approved.send("approval", {"approved": True})
    approved.result()
    assert approved.describe().run.status == "completed"
    cancelled.create()
    assert cancelled.cancel().changed
    with pytest.raises(apus.RunCancelledError):
        cancelled.result()


def test_a_rollback_is_discarded_only_by_choice(folder: Path, services: Process) -> None:
    with Node("steered-shop", folder / "charged", services) as node:
        node.wait_until_listening()
        with apus.Client(node.url, token=TOKEN, timeout=120) as client:
            cancelled, deleted = client.actor("order", "cancelled"), client.actor("order", "deleted")
            cancelled.create()
            deleted.create()
            wait_until(lambda: cancelled.describe().run.status == deleted.describe().run.status == "waiting")
            for command in (cancelled.cancel, deleted.destroy, lambda: deleted.destroy(abandon=True)):
                with pytest.raises(apus.ApusError, match="--no-rollback"):
                    command()
            assert cancelled.cancel(rollback=False).changed
            deleted.destroy(rollback=False)
            with pytest.raises(apus.NotFoundError):
                deleted.describe()


def test_a_failed_run_raises(shop, services):
    services.post("/_fail", {"path": "/charges/declined", "times": -1, "status": 402})
    order = shop.actor("order", "declined")
    order.create()
    with pytest.raises(apus.RunFailedError):
        order.result()


def test_a_subscription_is_open_inside_its_block(client):
    processor = client.actor("orderProcessor", "events")
    with processor.events("statusUpdated", returns=str) as events:
        processor.create()
        processor.result()
        assert [next(events).value for _ in range(3)] == ["validated", "charged", "fulfilled"]


def test_a_durable_stream_resumes_after_an_offset(shop):
    order = shop.actor("order", "stream")
    order.create({"customer": "ada", "cents": 900})
    events = list(order.stream("progress", returns=str))
    values = [event for event in events if event.type == "value"]
    assert [event.value for event in values] == ["reserved", "charged"]
    assert (events[-1].type, events[-1].status) == ("end", "finished")
    assert list(order.stream("progress", after=values[0].offset)) == events[events.index(values[0]) + 1 :]
    assert list(order.stream("progress", after=events[-1].offset)) == []
    assert order.result(returns=str) == "shipped in 2 parcels"
    with pytest.raises(apus.NotFoundError):
        list(order.stream("absent", wait=False))


def test_a_streaming_action_yields_its_values(folder, services):
    with Node("chat-node", folder / "chat", services, CHAT_DEMO_WORD_MS="1") as node:
        node.wait_until_listening()
        with apus.Client(node.url, token=TOKEN, timeout=120) as client:
            chat = client.actor("chat", "streaming")
            prompt = chat.call("prompt", {"content": "Hello"})
            assert len(list(chat.call_stream("follow", prompt))) > 1
            with pytest.raises(apus.ApusError, match="call_stream"):
                chat.call("follow", prompt)


@pytest.mark.parametrize("size", [0, 1, PART, PART + 1, 2 * PART])
def test_blobs_round_trip(client, size):
    blobs = client.actor("verifyAccount", ["blobs", str(size)]).blobs
    content = random.Random(size).randbytes(size)
    pieces = (content[start : start + 100_000] for start in range(0, size, 100_000))
    source = [content, io.BytesIO(content), pieces][size % 3]
    blob = blobs.store(source, name="é.bin", content_type="video/mp4")
    assert (blob.size, blob.name, blob.content_type) == (size, "é.bin", "video/mp4")
    assert client.actor("counter", "other").blobs.read(blob) == content
    assert b"".join(blobs.read_parts(blob.id, offset=size // 3)) == content[size // 3 :]
    assert list(blobs.list()) == [blob]
    blobs.delete(blob)
    with pytest.raises(apus.NotFoundError):
        blobs.read(blob)


def test_search_follows_pages_and_escapes_values(client):
    customer = "a+b & c=d/é"
    keys = [("search", f"{number} +%") for number in range(5)]
    for key in keys:
        client.actor("order", key).create({"customer": customer})
    matching = {"kind": "order", "attr.customer": [customer, "nobody"], "failing": False}
    assert [actor.key for actor in client.search(matching, page_size=2)] == keys
    assert [actor.key for actor in client.search(matching, sort="-key", page_size=2)] == keys[::-1]
    assert client.count(matching) == 5
    assert client.count({**matching, "key": "search/%"}) == 5
    assert [actor.key for actor in client.search({**matching, "key": ["search", "search/1*"]})] == [keys[1]]
    assert client.count({**matching, "createdBefore": datetime(2020, 1, 1, tzinfo=UTC)}) == 0
    with pytest.raises(ValueError, match="no value"):
        client.count({"kind": []})


def test_threads_share_a_client(client):
    counter = client.actor("counter", "threads")
    with ThreadPoolExecutor(8) as pool:
        assert sorted(pool.map(lambda _: counter.call("increment", 1), range(40))) == list(range(1, 41))


def test_asyncio_has_the_same_operations(node, showroom):
    async def pieces():
        for piece in (b"in ", b"parts"):
            await asyncio.sleep(0)
            yield piece

    async def main():
        async with apus.AsyncClient(node.url, token=TOKEN, timeout=120) as client:
            counter = client.actor("counter", "asyncio")
            counts = await asyncio.gather(*(counter.call("increment", 1) for _ in range(20)))
            assert sorted(counts) == list(range(1, 21))
            assert [actor.key async for actor in client.search({"prefix": "asyncio"})] == [("asyncio",)]
            blobs = client.actor("verifyAccount", "asyncio").blobs
            assert await blobs.read(await blobs.store(pieces())) == b"in parts"

            order = client.actor("order", "asyncio")
            await order.create()
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(order.result(), 0.2)
            processor = client.actor("orderProcessor", "asyncio")
            async with processor.events("statusUpdated") as events:
                await processor.create()
                assert (await anext(events)).value == "validated"
        async with apus.AsyncClient(showroom.url, token=TOKEN, timeout=120) as shop:
            order = shop.actor("order", "asyncio")
            await order.create()
            values = [event.value async for event in order.stream("progress") if event.type == "value"]
            assert values == ["reserved", "charged"]
        with pytest.raises(apus.ApusError, match="closed"):
            await order.describe()

    asyncio.run(main())


def test_the_synchronous_client_works_inside_an_event_loop(client):
    async def notebook_cell():
        client.actor("counter", "notebook").call("increment", 1)
        return [actor.state for actor in client.search({"prefix": "notebook"})]

    assert asyncio.run(notebook_cell()) == [{"count": 1}]


def test_tls_needs_a_trusted_certificate(folder, services):
    certificate, key, address = folder / "node.pem", folder / "node.key", free_address()
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node"
    names = ["-addext", "subjectAltName=IP:127.0.0.1", "-out", certificate, "-keyout", key]
    subprocess.run([*command.split(), *names], check=True, capture_output=True)
    flags = ["--listen-tls", address, "--tls-certificate", certificate, "--tls-key", key]
    with Node("example-node", folder / "tls", services, *flags) as node:
        node.wait_until_listening()
        trusted = ssl.create_default_context(cafile=certificate)
        with apus.Client(f"https://{address}", token=TOKEN, tls=trusted) as client:
            assert client.actor("counter", "tls").call("increment", 1) == 1
        with apus.Client(f"https://{address}", token=TOKEN, timeout=3600) as client:
            with pytest.raises(apus.UnreachableError, match="certificate"):
                client.actor("counter", "tls").describe()

        async def increment(tls):
            async with apus.AsyncClient(f"https://{address}", token=TOKEN, tls=tls, timeout=3600) as client:
                return await client.actor("counter", "tls").call("increment", 1)

        assert asyncio.run(increment(trusted)) == 2
        with pytest.raises(apus.UnreachableError, match="certificate"):
            asyncio.run(increment(None))
