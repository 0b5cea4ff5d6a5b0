"""Sends the small requests of all jobs over one WebSocket for each node, on the worker's own event loop.

An idle connection sends a request at once. On a busy one, the requests of one iteration of the loop share a
write. Each request has its own reply. A job's requests are safe to repeat, so after any problem the caller
uses HTTP, which has the rules for retries and failover.
"""

import asyncio
import json
import time
import uuid
from typing import Any, NamedTuple, TypeAlias, cast

from ._address import Address
from ._codec import parse
from ._codec.marked_dates import dates_as_text
from ._errors import error_from
from ._job import logger
from ._outgoing import parse_node
from ._pool import READ_BUFFER_BYTES
from ._proxies import port_of
from ._session import FIRST_ATTEMPT_SECONDS, SMALL_BODY_BYTES, Session
from ._transport import Transport
from ._websocket import WebSocket

# A later reply closes the connection, so that a slow link or one large input cannot delay the renewals.
REPLY_SECONDS: float = 1
# The shortest time between two attempts to connect to a node.
RECONNECT_SECONDS: float = 10

Frame: TypeAlias = dict[str, Any]


class Pipelines:
    def __init__(self, session: Session) -> None:
        self._session: Session = session
        self._by_url: dict[str, _Pipeline] = {}
        self._reported_urls: set[str] = set()

    async def fetch(self, actor: Address, operation: str, body: bytes) -> Frame | None:
        """Returns a reply with an `output`, or `None` if the request needs HTTP. Raises a lease's errors."""
        if len(body) > SMALL_BODY_BYTES:
            return None
        url = await self._session.route(actor, time.monotonic() + FIRST_ATTEMPT_SECONDS)
        pipeline = self._pipeline(url)
        if not pipeline.is_ready:
            self._report_fallback(url, pipeline.failure)
            return None
        reply = await pipeline.call(actor, f"apus:job-{operation}", body)
        if reply is None or "output" in reply:
            return reply
        if reply.get("error", {}).get("group") == "lease":
            raise error_from(reply["error"])
        return None

    def close(self) -> None:
        for pipeline in self._by_url.values():
            pipeline.close("the worker has stopped")

    def _report_fallback(self, url: str, failure: str | None) -> None:
        if failure is not None and url not in self._reported_urls:
            self._reported_urls.add(url)
            logger.info("using HTTP, which is slower, while the WebSocket is unavailable: %s", failure)

    def _pipeline(self, url: str) -> "_Pipeline":
        token = self._session.current_token().strip()
        pipeline = self._by_url.get(url)
        if pipeline and pipeline.token != token:
            pipeline.close("the token has changed")
        if pipeline is None or pipeline.needs_replacement:
            if pipeline:
                pipeline.close("the handshake has timed out")
            pipeline = self._by_url[url] = _Pipeline(url, token, self._session.transport)
        return pipeline


class _PendingCall(NamedTuple):
    reply: asyncio.Future[Frame | None]
    deadline: float


class _Pipeline(asyncio.BufferedProtocol):
    """One connection. It opens in the background, so that no request waits for a handshake."""

    def __init__(self, url: str, token: str, http: Transport) -> None:
        self.token: str = token
        self.is_ready: bool = False
        # Why the connection has closed.
        self.failure: str | None = None
        self._url: str = url
        self._http: Transport = http
        self._loop: asyncio.AbstractEventLoop = asyncio.get_running_loop()
        self._created_at: float = self._loop.time()
        hello = {"type": "hello", "version": 1, "session": str(uuid.uuid4())}
        if token:
            hello["token"] = token
        self._websocket: WebSocket = WebSocket(parse_node(url), greeting=json.dumps(hello))
        self._socket: asyncio.Transport | None = None
        self._read_buffer: memoryview = memoryview(bytearray(READ_BUFFER_BYTES))
        self._last_id: int = 0
        # The oldest call is first.
        self._pending: dict[int, _PendingCall] = {}
        self._is_write_scheduled: bool = False
        self._timer: asyncio.TimerHandle | None = None
        self._connecting: asyncio.Task[None] = self._loop.create_task(self._connect())

    @property
    def needs_replacement(self) -> bool:
        return not self.is_ready and self._loop.time() >= self._created_at + RECONNECT_SECONDS

    def call(self, actor: Address, action: str, body: bytes) -> asyncio.Future[Frame | None]:
        """The result is `None` if the connection closes first."""
        self._last_id += 1
        head = f'"type":"call","id":{self._last_id},{actor.members},"action":"{action}"'
        self._websocket.send(f'{{{head},"input":{body.decode()}}}')
        call = _PendingCall(self._loop.create_future(), self._loop.time() + REPLY_SECONDS)
        self._pending[self._last_id] = call
        if len(self._pending) == 1:
            self._write()
        elif not self._is_write_scheduled:
            self._is_write_scheduled = True
            self._loop.call_soon(self._write)
        if self._timer is None:
            self._check_oldest_call()
        return call.reply

    def close(self, reason: object) -> None:
        self.is_ready = False
        self._connecting.cancel()
        if self._socket:
            logger.debug("closing the WebSocket to %s: %s", self._url, reason)
            self.failure = str(reason)
            self._socket.abort()
            self._socket = None
        for number in list(self._pending):
            self._complete(number, None)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._socket = cast(asyncio.Transport, transport)
        self._write()

    def connection_lost(self, exc: Exception | None) -> None:
        self.close(exc or "the server has closed the connection")

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._read_buffer

    def buffer_updated(self, nbytes: int) -> None:
        try:
            for message in self._websocket.receive(self._read_buffer[:nbytes].tobytes()):
                frame = parse(dates_as_text(message).encode())
                if frame["type"] == "welcome":
                    self.is_ready = self._socket is not None
                elif frame["type"] in ("reply", "error"):
                    self._complete(frame["id"], frame)
        except (LookupError, TypeError, ValueError) as error:
            self.close(error)
        self._write()

    async def _connect(self) -> None:
        url = parse_node(self._url).url
        if self._http.proxies.choose(url) is not None:
            return
        try:
            tls = self._http.tls_for(url)
            await self._loop.create_connection(lambda: self, url.raw_host.decode(), port_of(url), ssl=tls)
        except (OSError, ValueError) as error:
            logger.debug("cannot open a WebSocket to %s: %s", self._url, error)

    def _write(self) -> None:
        self._is_write_scheduled = False
        output = self._websocket.take_output()
        if output and self._socket:
            self._socket.write(output)

    def _complete(self, number: int, frame: Frame | None) -> None:
        call = self._pending.pop(number, None)
        if call and not call.reply.cancelled():
            call.reply.set_result(frame)

    def _check_oldest_call(self) -> None:
        self._timer = None
        oldest = next(iter(self._pending.values()), None)
        if oldest is None:
            return
        if oldest.deadline > self._loop.time():
            self._timer = self._loop.call_at(oldest.deadline, self._check_oldest_call)
            return
        self._http.retire_idle_connections()
        self.close("a reply is overdue")
