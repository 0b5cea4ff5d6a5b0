"""A link that makes progress is never dropped, and a request tries at most one silent connection."""

import asyncio
import inspect
import random
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from typing import Any

import httpx
import pytest
from relay import Relay
from servers import TOKEN, Node

import apus
from apus._outgoing import Outgoing
from apus._progress import Progress
from apus._transport import BlockingTransport


class Setup:
    """A client of either type, with a relay for each of its addresses."""

    def __init__(self, stack: ExitStack, node: Node, client_type: type, count: int) -> None:
        self.relays: list[Relay] = [stack.enter_context(Relay(node.address)) for _ in range(count)]
        urls = [relay.url for relay in self.relays]
        self.client: Any = client_type(urls, token=TOKEN, routing=False, timeout=120)
        self.key: str = f"links-{client_type.__name__}-{count}"
        self._loop: asyncio.AbstractEventLoop = asyncio.new_event_loop()
        stack.callback(self._loop.close)
        stack.callback(lambda: self.run(self.client.close()))

    def run(self, result: Any) -> Any:
        return self._loop.run_until_complete(result) if inspect.isawaitable(result) else result

    def open_connections(self, actor: Any) -> None:
        async def describe_together() -> None:
            await asyncio.gather(*(actor.describe() for _ in range(4)))

        while len(self.relays[0].connections) < 3:
            if isinstance(actor, apus.AsyncActor):
                self.run(describe_together())
            else:
                with ThreadPoolExecutor(4) as threads:
                    list(threads.map(lambda _: actor.describe(), range(4)))


@pytest.fixture
def setups(node: Node, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[Setup]]:
    # Without the doubling, a retry cannot complete a transfer that the first attempt has abandoned.
    monkeypatch.setattr("apus._session.LONGEST_ATTEMPT_SECONDS", 5)
    with ExitStack() as stack:
        yield [
            Setup(stack, node, kind, count) for kind in (apus.Client, apus.AsyncClient) for count in (1, 3)
        ]


def test_large_values_travel_both_ways_at_100_kilobits(setups: list[Setup]) -> None:
    content = random.Random(1).randbytes(75_000)

    def check(setup: Setup) -> None:
        for relay in setup.relays:
            relay.bytes_per_second = 12_500
        actor = setup.client.actor("verifyAccount", setup.key)
        blob = setup.run(actor.blobs.store(content))
        assert setup.run(actor.call("apus:blob-read", {"id": blob.id, "offset": 0}, returns=bytes)) == content

    with ThreadPoolExecutor(len(setups)) as threads:
        list(threads.map(check, setups))


def test_a_call_takes_effect_once_after_silent_or_cut_links(setups: list[Setup]) -> None:
    def check(setup: Setup) -> None:
        actor = setup.client.actor("counter", setup.key)
        assert setup.run(actor.call("increment", 1)) == 1
        setup.open_connections(actor)
        for relay in setup.relays:
            relay.silenced.update(relay.connections)
        assert setup.run(actor.call("increment", 1)) == 2
        assert sum(relay.silenced_requests for relay in setup.relays) <= 1
        for relay in setup.relays:
            for connection in relay.connections:
                with suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)
        assert setup.run(actor.call("increment", 1)) == 3

    with ThreadPoolExecutor(len(setups)) as threads:
        list(threads.map(check, setups))


@pytest.mark.parametrize("seed", range(20))
def test_only_a_link_that_has_just_responded_gets_more_than_ten_seconds(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    generator = random.Random(seed)
    silent_requests = generator.randrange(8)
    action_seconds = generator.choice([0, 7, 30, 59])
    limits: list[float] = []
    has_responded = False

    async def respond(request: Outgoing) -> httpx.Response:
        nonlocal has_responded
        limits.append(request.seconds)
        assert request.seconds < 10 or has_responded
        is_slow = request.method == "POST" and request.seconds < action_seconds
        has_responded = len(limits) > silent_requests and not is_slow
        if not has_responded:
            raise httpx.ReadTimeout("silent")
        return httpx.Response(200, json={"output": 1})

    async def skip(seconds: float) -> None:
        assert len(limits) < 30

    with apus.Client("127.0.0.1:1", routing=False, timeout=3600) as client:
        monkeypatch.setattr(BlockingTransport, "open", staticmethod(respond))
        monkeypatch.setattr(BlockingTransport, "sleep", staticmethod(skip))
        assert client.actor("counter", "a").call("count") == 1
    assert all(limit < 10 for limit in limits[:silent_requests])


def test_a_shrinking_send_queue_is_progress(monkeypatch: pytest.MonkeyPatch) -> None:
    records: list[None] = []
    progress = Progress(5, 0)
    monkeypatch.setattr(progress, "record", lambda: records.append(None))
    with socket.create_server(("127.0.0.1", 0)) as server, ExitStack() as stack:
        sender = progress.socket = stack.enter_context(socket.create_connection(server.getsockname()))
        receiver = stack.enter_context(server.accept()[0])
        progress.check_socket()
        progress.check_socket()
        assert not records
        sender.setblocking(False)
        count = sender.send(bytes(16 << 20))
        progress.check_socket()
        records.clear()
        receiver.recv(count, socket.MSG_WAITALL)
        progress.check_socket()
        assert records
