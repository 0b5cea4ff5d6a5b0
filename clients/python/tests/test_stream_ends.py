"""A stream reports a normal end only after the node's `end` event, or after `close`."""

import asyncio
import gc
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from servers import FakeHandler, FakeNode, event_reply, json_reply, wait_until

import apus

END: str = "event: end\ndata: null\n\n"


def value(number: int) -> str:
    return f'id: {number}\ndata: {{"type":"value","offset":"{number}","value":{number}}}\n\n'


@pytest.fixture
def disconnected(fake: FakeNode) -> threading.Event:
    """Scripts a stream that sends one value and stays open. The event is set when the client disconnects."""
    event = threading.Event()

    def respond(request: FakeHandler) -> None:
        request.wfile.write(f"HTTP/1.0 200 OK\r\nContent-Type: text/event-stream\r\n\r\n{value(1)}".encode())
        with suppress(OSError):
            request.rfile.read()
        event.set()

    fake.replies = [respond]
    return event


@pytest.fixture
def actor(fake: FakeNode) -> Iterator[apus.Actor]:
    with apus.Client(fake.url, timeout=120) as client:
        yield client.actor("box", "a")


def lines(fake: FakeNode) -> apus.AsyncStream[int]:
    return apus.AsyncClient(fake.url, timeout=120).actor("box", "a").stream("lines", returns=int).values()


def test_timeouts_lose_no_value(fake: FakeNode, disconnected: threading.Event) -> None:
    async def main() -> None:
        stream = lines(fake)
        received: list[int | None] = []
        while None not in received:
            try:
                received.append(await asyncio.wait_for(anext(stream, None), 0.001))
            except TimeoutError:
                if len(received) in unsent:
                    fake.requests[0].wfile.write(unsent.pop(len(received)).encode())
        assert received == [*range(1, 21), None]

    unsent = {count: value(count + 1) for count in range(1, 20)} | {20: END}
    asyncio.run(main())
    assert len(fake.requests) == 1


def test_another_task_can_close_a_stream(fake: FakeNode, disconnected: threading.Event) -> None:
    async def main() -> None:
        stream = lines(fake)
        await anext(stream)
        reading = asyncio.ensure_future(anext(stream, "end"))
        await asyncio.sleep(0.01)
        await stream.close()
        assert await reading == "end"
        assert await asyncio.to_thread(disconnected.wait, 120)

    asyncio.run(main())


def test_a_discarded_stream_disconnects(fake: FakeNode, disconnected: threading.Event) -> None:
    async def read() -> None:
        stream = lines(fake)
        await anext(stream)
        with suppress(TimeoutError):
            await asyncio.wait_for(anext(stream), 0.01)

    async def main() -> None:
        await read()
        await asyncio.sleep(0)
        gc.collect()
        assert await asyncio.to_thread(disconnected.wait, 40)

    asyncio.run(main())


def test_a_stream_fails_in_another_event_loop(fake: FakeNode, disconnected: threading.Event) -> None:
    stream = lines(fake)
    assert asyncio.run(anext(stream)) == 1
    with pytest.raises(apus.StreamInterruptedError, match="event loop"):
        asyncio.run(anext(stream))


def test_another_thread_can_close_a_stream(actor: apus.Actor, disconnected: threading.Event) -> None:
    stream = actor.stream("lines")
    next(stream)
    with ThreadPoolExecutor(1) as threads:
        reading = threads.submit(list, stream)
        wait_until(stream._inner._reader._reading.locked)
        stream.close()
        assert reading.result() == [] and disconnected.wait(120)


def test_a_discarded_view_leaves_its_stream_open(fake: FakeNode, actor: apus.Actor) -> None:
    fake.replies = [event_reply(value(1) + value(2) + END)]
    stream = actor.stream("lines")
    assert [next(stream.values(), None) for _ in range(4)] == [1, 2, None, None]


@pytest.mark.parametrize("reply", [event_reply('data: "text"\n\n'), json_reply({}), json_reply({"ok": True})])
def test_a_failed_stream_keeps_failing(fake: FakeNode, actor: apus.Actor, reply: object) -> None:
    fake.replies = [reply]
    stream = actor.call_stream("export", returns=int)
    for _ in range(2):
        with pytest.raises(apus.UnexpectedResponseError):
            next(stream)


def test_a_keyboard_interrupt_is_not_an_end(fake: FakeNode) -> None:
    def interrupt() -> str:
        raise KeyboardInterrupt

    stream = apus.Client(fake.url, token=interrupt).actor("box", "a").stream("lines")
    for error in (KeyboardInterrupt, apus.StreamInterruptedError):
        with pytest.raises(error):
            next(stream)


def test_a_download_continues_after_a_stalled_or_empty_range(
    fake: FakeNode, actor: apus.Actor, monkeypatch: pytest.MonkeyPatch
) -> None:
    def stall(request: FakeHandler) -> None:
        start = int(request.headers["Range"].removeprefix("bytes=").partition("-")[0])
        head = b"HTTP/1.0 206 X\r\n\r\n" if start < 4 else b"HTTP/1.0 416 X\r\nContent-Length: 0\r\n\r\n"
        request.wfile.write(head + b"abcd"[start : start + 2])
        request.rfile.read()

    monkeypatch.setattr("apus._session.FIRST_ATTEMPT_SECONDS", 0.2)
    fake.replies = [(206, "text/plain", b""), *[stall] * 20]
    assert actor.blobs.read("id") == b"abcd"
