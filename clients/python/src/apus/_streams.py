"""Reads server-sent events, and resumes them after a lost connection or a failover."""

import math
import time
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import aclosing
from dataclasses import dataclass, replace
from typing import Any, Generic, Self, TypeVar

import httpx

from ._codec import parse
from ._cursor import Cursor, Opened, TaskReader, ThreadReader
from ._documents import StreamEvent
from ._errors import StreamInterruptedError, error_from, needs_backoff, needs_failover, unexpected_response
from ._session import Request, Session, is_event_stream, longest_silence
from ._token_retry import TokenRetry, needs_token

Item = TypeVar("Item")
Value = TypeVar("Value")

# The name with which `server_events` reports a keep-alive comment. No event can have it.
KEEP_ALIVE: str = "\n"
RESUME_SECONDS: float = 0.25


class AsyncStream(Generic[Item]):
    """An iterator that may hold a connection.

    `async with` opens it immediately and closes it at the end of the block. Otherwise, the first iteration
    opens it. After a cancelled wait for an item, the next iteration returns that item.
    """

    def __init__(self, source: AsyncGenerator[Item | Opened, None]) -> None:
        self._reader: TaskReader[Item] | ThreadReader[Item] = TaskReader(Cursor(source))

    async def __aenter__(self) -> Self:
        if not self._reader.is_open:
            await self._reader.step()
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Item:
        while isinstance(item := await self._reader.step(), Opened):
            pass
        return item

    async def close(self) -> None:
        """Releases the connection, and ends an iteration that is in progress."""
        await self._reader.close()

    def values(self: "AsyncStream[StreamEvent[Value]]") -> "AsyncStream[Value]":
        """Iterates over the values of a durable stream, including those of abandoned attempts.

        A job that resumes from a checkpoint does not emit its earlier values again, so a reader needs them.
        """
        return _Values(self)


class _Values(AsyncStream[Any]):
    """A view that shares the reader of a durable stream, so that discarding the view does not end it."""

    def __init__(self, events: AsyncStream[Any]) -> None:
        self._reader = events._reader

    async def __anext__(self) -> Any:
        while True:
            event: StreamEvent[Any] = await super().__anext__()
            if event.type == "value":
                return event.value


def without_event_loop(stream: AsyncStream[Item]) -> AsyncStream[Item]:
    """Prepares a new stream for the synchronous client."""
    stream._reader = ThreadReader(stream._reader.cursor)
    return stream


@dataclass(frozen=True)
class ServerEvent:
    name: str
    id: str | None
    data: Any


class EventParser:
    """Splits bytes into events. Only a line feed ends a line; JSON can contain other Unicode line breaks."""

    def __init__(self) -> None:
        self._partial: bytes = b""
        self._fields: dict[bytes, list[bytes]] = {}

    def feed(self, chunk: bytes) -> Iterator[ServerEvent]:
        *lines, self._partial = (self._partial + chunk).split(b"\n")
        for line in lines:
            if line := line.removesuffix(b"\r"):
                name, _, value = line.partition(b":")
                self._fields.setdefault(name, []).append(value.removeprefix(b" "))
                continue
            fields, self._fields = self._fields, {}
            if b"data" in fields:
                yield ServerEvent(
                    name=fields.get(b"event", [b"message"])[-1].decode(),
                    id=fields.get(b"id", [b""])[-1].decode() or None,
                    data=parse(b"\n".join(fields[b"data"])),
                )


async def follow(
    session: Session, request: Request, convert: Callable[[ServerEvent], Item], *, allows_gaps: bool = False
) -> AsyncGenerator[Item | Opened, None]:
    """Yields the events of a streamed reply until its `end` event.

    Unless `allows_gaps` is set, the stream fails if it is cut off after an event without a position.
    """
    request = replace(request, is_stream=True)
    can_resume = True
    tokens = TokenRetry(has_token_function=session.retries_tokens)
    while True:
        reply = await session.send(request, tokens)
        # An action can itself throw `unauthenticated` each time that its stream is opened again.
        if request.method == "GET" or not tokens.was_accepted:
            tokens.made_progress()
        delay = RESUME_SECONDS
        try:
            yield Opened()
            if not is_event_stream(reply.response):
                # An ordinary action has one value, and a durable stream that has already ended has none.
                if reply.document is None:
                    return
                if "output" not in reply.document:
                    raise unexpected_response(f"{reply.url} did not return a stream")
                yield convert(ServerEvent("message", None, reply.document["output"]))
                return
            async with aclosing(server_events(session, reply.response)) as events:
                async for event in events:
                    if event.name == "error":
                        delay = _delay_after(event.data, tokens, can_resume=can_resume)
                        break
                    tokens.made_progress()
                    if event.name == KEEP_ALIVE:
                        # A cut-off node ends other streams with an error, but not subscriptions.
                        if allows_gaps and await session.avoid_if_cut_off(reply.url):
                            break
                        continue
                    if event.name == "end":
                        return
                    can_resume = allows_gaps or event.id is not None
                    if event.id is not None:
                        request = replace(request, last_event_id=event.id, idempotency_key=None)
                    yield convert(event)
        except httpx.RequestError:
            session.router.node_failed(reply.url, time.monotonic())
        finally:
            await session.transport.release(reply.response)
        if not can_resume:
            raise StreamInterruptedError(
                "stream", "interrupted", "the stream was cut off after a value without a position"
            )
        request = replace(request, timeout=math.inf)
        await session.transport.sleep(delay)


async def server_events(session: Session, response: httpx.Response) -> AsyncGenerator[ServerEvent, None]:
    parser = EventParser()
    async with aclosing(session.transport.chunks(response, longest_silence(response), math.inf)) as chunks:
        async for chunk in chunks:
            if chunk == b":\n\n":
                yield ServerEvent(KEEP_ALIVE, None, None)
            for event in parser.feed(chunk):
                yield event


def _delay_after(document: Any, tokens: TokenRetry, *, can_resume: bool) -> float:
    """Returns the seconds until the stream is opened again, or raises the error if it is final."""
    error = error_from(document)
    if needs_token(error) and can_resume:
        return tokens.delay_after(error)
    if not (needs_failover(error) or needs_backoff(error) or isinstance(error, StreamInterruptedError)):
        raise error
    return RESUME_SECONDS
