"""The WebSocket that carries the requests of a worker's jobs."""

import asyncio
import random
import threading
import uuid

import pytest
import wsproto
from relay import Relay
from servers import TOKEN, Node, wait_until
from test_worker import begin, working

import apus
from apus import _pipeline
from apus._address import Address
from apus._outgoing import parse_node
from apus._pool import PooledTransport
from apus._routing import Router
from apus._session import Session
from apus._websocket import WebSocket


def acceptance(websocket: WebSocket) -> bytes:
    server = wsproto.WSConnection(wsproto.ConnectionType.SERVER)
    server.receive_data(websocket.take_output())
    return server.send(wsproto.events.AcceptConnection(subprotocol="apus.v1.json"))


def frame(first_byte: int, payload: bytes) -> bytes:
    size = len(payload)
    if size < 126:
        return bytes((first_byte, size)) + payload
    length = b"\x7e" + size.to_bytes(2) if size < 1 << 16 else b"\x7f" + size.to_bytes(8)
    return bytes((first_byte,)) + length + payload


@pytest.mark.parametrize("seed", range(20))
def test_messages_survive_any_fragmentation(seed: int) -> None:
    generator = random.Random(seed)
    websocket = WebSocket(parse_node("http://127.0.0.1:1"), greeting="")
    sizes = generator.choices([0, 1, 125, 126, 65_535, 65_536], k=8)
    messages = ["".join(generator.choices("abé🐦", k=size)).encode() for size in sizes]
    stream = acceptance(websocket)
    for message in messages:
        cut = generator.choice([0, len(message) // 2])
        stream += frame(0x01, message[:cut]) + frame(0x89, b"") + frame(0x80, message[cut:])
    received = []
    while stream:
        count = generator.choice([1, 1, 2, 7, 300])
        received += websocket.receive(stream[:count])
        stream = stream[count:]
    assert received == [message.decode() for message in messages]
    # The greeting and one pong for each ping. A pong can come first, if its ping arrives with the handshake.
    assert sorted(websocket.take_output()[::6]) == [0x81] + [0x8A] * len(messages)


@pytest.mark.parametrize("data", [b"\x88\x00", b"\x82\x00", b"\x81\x80", b"\x81\x7f" + b"\xff" * 8])
def test_an_unusable_frame_ends_the_connection(data: bytes) -> None:
    websocket = WebSocket(parse_node("http://127.0.0.1:1"), greeting="")
    with pytest.raises(ValueError, match=r"WebSocket|frame"):
        websocket.receive(acceptance(websocket) + data)


def test_each_request_of_a_batch_has_its_own_outcome(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_pipeline, "REPLY_SECONDS", 120)
    actor = Address("remoteJob", ('a "key"', "🐦"))
    lost = b'{"lease":"task:1-0:worker"}'

    async def main() -> list[object]:
        session = Session(PooledTransport(None), Router(node.url, follows_map=False), TOKEN, 120)
        pipelines = _pipeline.Pipelines(session)
        outcomes = [None]
        async with asyncio.timeout(120):
            while outcomes[0] is None:
                await asyncio.sleep(0.01)
                calls = [pipelines.fetch(actor, "beat", body) for body in (lost, b"{}", lost)]
                outcomes = await asyncio.gather(*calls, return_exceptions=True)
        pipelines.close()
        return [outcome and outcome.code for outcome in outcomes]

    assert asyncio.run(main()) == ["lost", None, "lost"]


def test_an_oversized_message_ends_the_connection() -> None:
    websocket = WebSocket(parse_node("http://127.0.0.1:1"), greeting="")
    with pytest.raises(ValueError, match="exceeds limit"):
        websocket.receive(acceptance(websocket) + frame(0x01, b"a" * (3 << 20)))


def test_the_greeting_is_not_logged(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("DEBUG")
    websocket = WebSocket(parse_node("http://127.0.0.1:1"), greeting="secret")
    websocket.receive(acceptance(websocket))
    assert websocket.take_output() and "secret" not in caplog.text


@pytest.mark.parametrize("fault", ["none", "rejected", "silent", "lost reply"])
def test_jobs_run_once_whatever_happens_to_the_websocket(
    node: Node, client: apus.Client, fault: str, monkeypatch: pytest.MonkeyPatch, caplog
) -> None:
    caplog.set_level("INFO")
    if fault != "silent":
        monkeypatch.setattr(_pipeline, "REPLY_SECONDS", 120)
    task = uuid.uuid4().hex
    keys: list[str] = []
    gate = threading.Event()

    def handler(job: apus.Job, number: int) -> int:
        keys.append(job.idempotency_key)
        gate.wait()
        return number

    with Relay(node.address) as relay, working(relay.url, task, handler, slots=8):
        if fault == "rejected":
            relay.rules = {b"GET /connect": (400, b"")}
        first = begin(client, task, 1, retries=0)
        wait_until(lambda: relay.rejections or any(b"welcome" in data for data in relay.downloads))
        wait_until(lambda: keys)
        if fault == "silent":
            # The stream of offers is silenced too, so the worker must also reconnect.
            relay.silenced.update(relay.connections)
        if fault == "lost reply":
            relay.rules = {b'"type":"reply"': (502, b"")}
        gate.set()
        assert first.result() == 1
        assert begin(client, task, 2, steps=20, parallel=True, retries=0).result() == 2
        assert len(keys) == len(set(keys)) == 21
        if fault == "rejected":
            assert caplog.text.count("rejected WebSocket connection: HTTP 400") == 1
        if fault == "none":
            assert sum(data.count(b"/job/") for data in relay.uploads) <= 2
