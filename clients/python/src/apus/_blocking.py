"""The synchronous interface. Its methods take their code and signatures from the asyncio classes."""

import ssl
from collections.abc import Awaitable, Callable, Sequence
from functools import wraps
from typing import Concatenate, Generic, ParamSpec, Self, TypeVar, cast

from ._actor import AsyncActor
from ._blobs import AsyncBlobs, AsyncBlobTransfers
from ._client import AsyncClient
from ._codec import Result
from ._documents import StreamEvent
from ._session import Headers
from ._streams import AsyncStream, without_event_loop
from ._transport import BlockingTransport

Inner = TypeVar("Inner")
Wrapped = TypeVar("Wrapped", covariant=True)
Item = TypeVar("Item")
Value = TypeVar("Value")
Parameters = ParamSpec("Parameters")


def complete(operation: Awaitable[Item]) -> Item:
    """Runs a coroutine that uses `BlockingTransport`, and therefore never suspends."""
    steps = operation.__await__()
    try:
        next(steps)
    except StopIteration as end:
        return cast(Item, end.value)
    steps.close()
    raise TypeError("an asynchronous argument requires AsyncClient")


class _Wrapper(Generic[Wrapped]):
    def __init__(self, inner: Wrapped) -> None:
        self._inner: Wrapped = inner


class Stream(_Wrapper[AsyncStream[Item]]):
    """An iterator that may hold a connection.

    `with` opens it immediately and closes it at the end of the block. Otherwise, the first iteration opens
    it.
    """

    def __enter__(self) -> Self:
        complete(self._inner.__aenter__())
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Item:
        try:
            return complete(anext(self._inner))
        except StopAsyncIteration:
            raise StopIteration from None

    def close(self) -> None:
        complete(self._inner.close())

    def values(self: "Stream[StreamEvent[Value]]") -> "Stream[Value]":
        """Iterates over the values of a durable stream, including those of abandoned attempts."""
        return Stream(self._inner.values())


def _blocking(
    method: Callable[Concatenate[Inner, Parameters], Awaitable[Result]],
) -> Callable[Concatenate[_Wrapper[Inner], Parameters], Result]:
    @wraps(method)
    def call(self: _Wrapper[Inner], /, *arguments: Parameters.args, **keywords: Parameters.kwargs) -> Result:
        return complete(method(self._inner, *arguments, **keywords))

    return call


def _streaming(
    method: Callable[Concatenate[Inner, Parameters], AsyncStream[Result]],
) -> Callable[Concatenate[_Wrapper[Inner], Parameters], Stream[Result]]:
    @wraps(method)
    def call(
        self: _Wrapper[Inner], /, *arguments: Parameters.args, **keywords: Parameters.kwargs
    ) -> Stream[Result]:
        return Stream(without_event_loop(method(self._inner, *arguments, **keywords)))

    return call


class BlobTransfers(_Wrapper[AsyncBlobTransfers]):
    """The synchronous form of `AsyncBlobTransfers`."""

    store = _blocking(AsyncBlobTransfers.store)
    read = _blocking(AsyncBlobTransfers.read)
    read_parts = _streaming(AsyncBlobTransfers.read_parts)


class Blobs(_Wrapper[AsyncBlobs]):
    """The synchronous form of `AsyncBlobs`."""

    store = _blocking(AsyncBlobs.store)
    read = _blocking(AsyncBlobs.read)
    read_parts = _streaming(AsyncBlobs.read_parts)
    list = _streaming(AsyncBlobs.list)
    delete = _blocking(AsyncBlobs.delete)


class Actor(_Wrapper[AsyncActor]):
    """The synchronous form of `AsyncActor`."""

    def __init__(self, inner: AsyncActor) -> None:
        super().__init__(inner)
        self.kind: str = inner.kind
        self.key: tuple[str, ...] = inner.key
        self.blobs: Blobs = Blobs(inner.blobs)

    def __repr__(self) -> str:
        return repr(self._inner)

    create = _blocking(AsyncActor.create)
    describe = _blocking(AsyncActor.describe)
    destroy = _blocking(AsyncActor.destroy)
    call = _blocking(AsyncActor.call)
    call_stream = _streaming(AsyncActor.call_stream)
    send = _blocking(AsyncActor.send)
    request = _blocking(AsyncActor.request)
    result = _blocking(AsyncActor.result)
    cancel = _blocking(AsyncActor.cancel)
    events = _streaming(AsyncActor.events)
    stream = _streaming(AsyncActor.stream)


class _BlockingClient(AsyncClient):
    _transport = BlockingTransport


class Client(_Wrapper[AsyncClient]):
    """The synchronous form of `AsyncClient`. Threads and forked processes can share it."""

    def __init__(
        self,
        nodes: str | Sequence[str] | None = None,
        *,
        token: str | Callable[[], str] | None = None,
        timeout: float = 30,
        routing: bool = True,
        tls: ssl.SSLContext | None = None,
        headers: Headers | None = None,
    ) -> None:
        super().__init__(
            _BlockingClient(nodes, token=token, timeout=timeout, routing=routing, tls=tls, headers=headers)
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def actor(self, kind: str, key: str | Sequence[str]) -> Actor:
        """Returns a reference to an actor. A key is one string, or a sequence of up to eight."""
        return Actor(self._inner.actor(kind, key))

    search = _streaming(AsyncClient.search)
    count = _blocking(AsyncClient.count)
    close = _blocking(AsyncClient.close)
