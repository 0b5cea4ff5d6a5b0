"""Sends requests, and retries each with one idempotency key until it has an outcome or times out."""

import math
import random
import re
import ssl
import time
import uuid
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from email.utils import mktime_tz, parsedate_tz
from typing import Any, TypeAlias

import httpx

from ._address import Address
from ._codec import parse
from ._errors import (
    ApusError,
    RequestTimeoutError,
    UnexpectedResponseError,
    UnreachableError,
    error_from,
    needs_backoff,
    needs_failover,
    unexpected_response,
)
from ._outgoing import Outgoing
from ._paths import escaped_path
from ._proxies import Proxies
from ._routing import PartitionMap, Router
from ._token_retry import TokenFunctionError, TokenRetry, is_undecided, needs_token
from ._transport import Transport, UnusableProxyError

Headers: TypeAlias = Mapping[str, str] | Callable[[], Mapping[str, str]]

MAP_TIMEOUT_SECONDS: float = 2
# An attempt without progress for this time is repeated on a new connection, if possible at another node.
# The limit doubles each time, so that a slow query can finish.
FIRST_ATTEMPT_SECONDS: float = 5
LONGEST_ATTEMPT_SECONDS: float = 60
# The highest limit where a working node is never silent: in a connection attempt, a transfer, a poll or a
# health check. A longer attempt begins only after such a check.
LINK_SILENCE_SECONDS: float = 8
# A node ends a wait after this time, within the first attempt's limit. The response shows that it is alive.
POLL_MILLISECONDS: int = 3_000
# The requested interval of a stream's keep-alive comments, with and without another node to continue at.
KEEP_ALIVE_MILLISECONDS: int = 2_000
SINGLE_NODE_KEEP_ALIVE_MILLISECONDS: int = 5_000
MISSED_KEEP_ALIVES_MAX: int = 3
# Behind a proxy that drops the request's header, a node sends a comment every 20 seconds.
STREAM_SILENCE_SECONDS: float = 45
# While a larger body arrives, the node sends interim responses, which show that the link works.
SMALL_BODY_BYTES: int = 4 << 10
CUT_OFF_CHECK_SECONDS: float = 3
# The node receives no deadline for a timeout of at least this length, which could overflow its integer.
UNLIMITED_SECONDS: float = 1e9
LONGEST_RETRY_AFTER_SECONDS: float = 3_600
# A fixed value of these headers would give a request the body, the reply or the position of another.
_RESERVED_HEADERS: frozenset[str] = frozenset(
    {"content-length", "idempotency-key", "last-event-id", "range", "transfer-encoding"}
)


@dataclass(frozen=True)
class Request:
    """A request that is safe to repeat, either by its nature or because it has an idempotency key."""

    method: str
    path: str
    # The actor whose owner should receive the request.
    address: Address | None = None
    body: bytes | None = None
    idempotency_key: str | None = None
    # `None` selects the client's timeout.
    timeout: float | None = None
    is_stream: bool = False
    # Whether the request has `timeoutMs`, and is repeated after the status `timedOut`.
    is_poll: bool = False
    last_event_id: str | None = None
    # The bytes of a blob to download. The reply's document is then their content.
    byte_range: range | None = None
    # Whether the request belongs to a job. Its URL has worked, so a response of a proxy means an outage.
    is_job: bool = False
    # Whether the body or the response is a part of a job's blob.
    is_job_blob: bool = False


@dataclass(frozen=True)
class Reply:
    url: str
    response: httpx.Response
    # The decoded body. It is `None` for an event stream, whose response is still open.
    document: Any


class _ProxyError(Exception):
    """A proxy reported that it has no working node."""


def idempotency_key(chosen: str | None) -> str:
    if chosen is None:
        return uuid.uuid4().hex
    if not 1 <= len(chosen.encode()) <= 255 or not chosen.isprintable() or chosen != chosen.strip():
        raise ValueError(
            f"{chosen!r} is not a valid idempotency key; use 1 to 255 printable bytes without outer spaces"
        )
    return chosen


def is_event_stream(response: httpx.Response) -> bool:
    return bool(response.headers.get("content-type", "").startswith("text/event-stream"))


class Session:
    """The connections and the routing state that a client shares with its actors."""

    def __init__(
        self,
        transport: Transport,
        router: Router,
        token: str | Callable[[], str] | None,
        timeout: float,
        headers: Headers | None = None,
        *,
        retries_tokens: bool = False,
    ) -> None:
        self.transport: Transport = transport
        self.router: Router = router
        self._token: str | Callable[[], str] | None = token
        # False for a fixed token, and for a worker, which has its own rules for rejections.
        self.retries_tokens: bool = retries_tokens
        self._timeout: float = timeout
        self._extra_headers: Headers = headers or {}
        # For each server, the time that its last error response has named in `Retry-After`.
        self._retry_at: dict[str, float] = {}
        self._has_connected: bool = False
        self._is_closed: bool = False
        # For each node, the time of the next health check and the result of the last one.
        self._check_at: dict[str, float] = {}
        self._is_cut_off: dict[str, bool] = {}

    async def close(self) -> None:
        self._is_closed = True
        await self.transport.close()

    async def fetch(self, request: Request) -> Any:
        return (await self.send(request)).document

    async def avoid_if_cut_off(self, url: str) -> bool:
        """Returns whether the node has lost contact with its cluster. All waits share one check.

        Such a node keeps responding to polls and sending keep-alive comments, but has no results or events.
        """
        if self.router.has_choice and time.monotonic() >= self._check_at.get(url, -math.inf):
            self._check_at[url], self._is_cut_off[url] = time.monotonic() + CUT_OFF_CHECK_SECONDS, False
            try:
                await self._exchange(url, Request("GET", "/healthz"), time.monotonic() + MAP_TIMEOUT_SECONDS)
            except (ApusError, httpx.RequestError, _ProxyError) as error:
                self._is_cut_off[url] = isinstance(error, ApusError) and error.code == "cut_off"
        if is_cut_off := self._is_cut_off.get(url, False):
            self.router.node_failed(url, time.monotonic())
        return is_cut_off

    async def send_once(self, request: Request) -> Reply | None:
        """Makes one attempt, and returns `None` after any failure."""
        deadline = time.monotonic() + self._timeout
        with suppress(ApusError, httpx.RequestError, httpx.InvalidURL, _ProxyError):
            url = await self.route(request.address, deadline)
            return await self._exchange(url, request, deadline, FIRST_ATTEMPT_SECONDS)
        return None

    async def send(self, request: Request, tokens: TokenRetry | None = None) -> Reply:
        tokens = tokens or TokenRetry(has_token_function=self.retries_tokens)
        started = time.monotonic()
        timeout = self._timeout if request.timeout is None else request.timeout
        attempt_seconds, pause = FIRST_ATTEMPT_SECONDS, 0.025
        was_sent = False
        unusable_urls: set[str] = set()
        while True:
            # An unlimited wait must still report a wrong URL.
            deadline = started + (
                self._timeout if timeout == math.inf and not self._has_connected else timeout
            )
            url = await self.route(request.address, deadline)
            delay = random.uniform(pause, 2 * pause)
            try:
                if attempt_seconds > LINK_SILENCE_SECONDS:
                    await self._check_link(url, deadline)
                reply = await self._exchange(
                    url, request, started + timeout, min(deadline - time.monotonic(), attempt_seconds)
                )
                if not request.is_poll or reply.document.get("status") != "timedOut":
                    return reply
                tokens.made_progress()
                await self.avoid_if_cut_off(url)
                problem: Exception = TimeoutError("timed out")
                was_sent, attempt_seconds, delay = True, FIRST_ATTEMPT_SECONDS, 0
            except ApusError as error:
                # A node can interrupt a wait during its first poll.
                tokens.was_accepted |= is_undecided(error) and request.is_poll and was_sent
                if needs_token(error) or is_undecided(error):
                    await self._pause(tokens.delay_after(error, deadline))
                    continue
                problem = error
                was_sent = True
                if needs_backoff(error):
                    delay += max(1, self._seconds_until_retry(url))
                elif needs_failover(error):
                    self.router.node_failed(url, time.monotonic())
                else:
                    if (error.group, error.code) == ("actor", "action_timed_out") and request.idempotency_key:
                        error.metadata["idempotency_key"] = request.idempotency_key
                    raise
            except (httpx.RequestError, _ProxyError) as error:
                problem = error
                was_sent |= not isinstance(
                    error, httpx.ConnectError | httpx.ConnectTimeout | httpx.ProxyError
                )
                self.router.node_failed(url, time.monotonic(), self._retry_at.get(url, -math.inf))
                delay += self._seconds_until_retry(self.router.choose(request.address, time.monotonic()))
                if isinstance(error, httpx.TimeoutException):
                    attempt_seconds = min(2 * attempt_seconds, _silence_max(request, error))
                if _is_certificate_error(error) or isinstance(error, UnusableProxyError):
                    unusable_urls.add(url)
            if was_sent and timeout == math.inf:
                deadline = math.inf
            left = deadline - time.monotonic()
            is_hopeless = not was_sent and unusable_urls.issuperset(self.router.seeds)
            if not is_hopeless:
                await self._pause(max(0, min(delay, left)))
            if is_hopeless or left <= delay:
                server = self.transport.proxies.describe(url)
                raise _final_error(request, server, problem, was_sent, timeout) from problem
            pause = min(2 * pause, 0.5)

    async def _check_link(self, url: str, deadline: float) -> None:
        """Times out unless the server responds. Only a working link justifies a long wait for an action."""
        try:
            await self._exchange(url, Request("GET", "/healthz"), deadline, LINK_SILENCE_SECONDS)
        except (ApusError, httpx.RequestError, _ProxyError) as error:
            if isinstance(error, httpx.TimeoutException):
                raise

    async def route(self, address: Address | None, deadline: float) -> str:
        """Returns a trusted node, after reading its map if the node is new or the map is due."""
        asked: set[str] = set()
        while True:
            now = time.monotonic()
            url = self.router.choose(address, now)
            if self.router.is_trusted(url) and (asked or not self.router.begin_refresh(now)):
                return url
            if url in asked or now >= deadline:
                return self.router.seeds[0]
            asked.add(url)
            received: PartitionMap | None = None
            try:
                seconds = min(MAP_TIMEOUT_SECONDS, (deadline - now) / 2)
                reply = await self._exchange(url, Request("GET", "/cluster/map"), now + seconds)
                received = PartitionMap.parse(reply.document)
            except (httpx.RequestError, _ProxyError):
                self.router.node_failed(url, time.monotonic())
            except (ApusError, LookupError, TypeError, ValueError):
                # A single node has no map. The request itself reports any other problem.
                pass
            self.router.map_received(url, received, time.monotonic())

    def _seconds_until_retry(self, url: str) -> float:
        return max(0, self._retry_at.get(url, -math.inf) - time.monotonic())

    async def _pause(self, seconds: float) -> None:
        """Sleeps in steps, so that closing the client also ends the wait for a distant `Retry-After`."""
        while seconds > 0:
            await self.transport.sleep(min(seconds, 1))
            self._check_open()
            seconds -= 1

    def _check_open(self) -> None:
        if self._is_closed:
            raise ApusError("client", "closed", "the client is closed")

    async def _exchange(
        self, url: str, request: Request, deadline: float, silence: float = math.inf
    ) -> Reply:
        """Sends one HTTP request. It times out at `deadline`, or after `silence` seconds without progress."""
        self._check_open()
        left = max(deadline - time.monotonic(), 0.001)
        is_long_download = bool(request.byte_range) and not request.is_job_blob
        outgoing = Outgoing(
            request.method,
            url,
            escaped_path(request.path),
            self._headers(request, left),
            request.body,
            seconds=max(min(left, silence), 0.001),
            deadline=time.monotonic() + left,
            is_stream=request.is_stream or is_long_download,
        )
        try:
            response = await self.transport.open(outgoing)
        except (httpx.ReadTimeout, httpx.WriteTimeout):
            self.transport.retire_idle_connections()
            raise
        self._has_connected = True
        if response.is_error:
            self._retry_at[url] = time.monotonic() + _retry_after(response)
        if request.is_stream and response.is_success and is_event_stream(response):
            return Reply(url, response, None)
        try:
            if is_event_stream(response) and not request.is_job:
                raise ApusError("stream", "required", "the action returns a stream; use call_stream")
            body = await self._body(response, deadline, min(silence, LINK_SILENCE_SECONDS))
        finally:
            await self.transport.release(response)
        if (wanted := request.byte_range) and response.status_code in (200, 206, 416):
            # A proxy can ignore the range and return the whole blob. 416 means that the blob ends earlier.
            contents = {200: body[wanted.start : wanted.stop], 206: body, 416: b""}
            return Reply(url, response, contents[response.status_code])
        parse_body = _job_document if request.is_job else _document
        return Reply(url, response, parse_body(response, body, url + request.path, self.transport.proxies))

    async def _body(self, response: httpx.Response, deadline: float, silence: float) -> bytes:
        is_range = response.status_code == 206
        chunks: list[bytes] = []
        try:
            async for chunk in self.transport.chunks(response, silence, deadline):
                chunks.append(chunk)
        except httpx.ReadTimeout:
            self.transport.retire_idle_connections()
            # A slow download continues after the bytes that have arrived.
            if not is_range or not chunks:
                raise
        if is_range and not chunks:
            # An empty part would be taken for the end of the blob.
            raise httpx.ReadError("the connection closed before the content")
        return b"".join(chunks)

    def current_token(self) -> str:
        try:
            return self._token() if callable(self._token) else self._token or ""
        except Exception as error:
            # `send` has its own rules for these errors.
            if isinstance(error, ApusError | httpx.RequestError):
                raise
            raise TokenFunctionError(error) from None

    def _headers(self, request: Request, seconds_left: float) -> dict[bytes, bytes]:
        token = self.current_token().strip()
        interval = KEEP_ALIVE_MILLISECONDS if self.router.has_choice else SINGLE_NODE_KEEP_ALIVE_MILLISECONDS
        own = {
            "Accept-Encoding": "identity",
            "Authorization": token and f"Bearer {token}",
            "Connection": len(request.body or b"") > SMALL_BODY_BYTES and "apus-progress",
            "Content-Type": request.body
            and ("application/octet-stream" if request.is_job_blob else "application/json"),
            "Idempotency-Key": request.idempotency_key,
            "Last-Event-ID": request.last_event_id,
            "Range": request.byte_range and f"bytes={request.byte_range.start}-{request.byte_range[-1]}",
            "X-Keep-Alive-Ms": request.is_stream and interval,
            "X-Time-Left-Ms": seconds_left < UNLIMITED_SECONDS and math.ceil(seconds_left * 1000),
        }
        headers = {"User-Agent": "apus-client (Python)"}
        extra = self._extra_headers() if callable(self._extra_headers) else self._extra_headers
        for name, value in extra.items():
            if name.lower() in _RESERVED_HEADERS or not re.fullmatch(r"[A-Za-z0-9_.-]+", name):
                raise ValueError(f"the header name {name!r} is reserved or invalid; remove it from headers")
            headers[name.title()] = value.strip()
        headers |= {name: str(value) for name, value in own.items() if value}
        for name, value in headers.items():
            if not value.isprintable():
                raise ValueError(f"the value for the header {name} contains a control character")
        return {name.encode(): value.encode() for name, value in headers.items()}


def _silence_max(request: Request, error: httpx.TimeoutException) -> float:
    """A node sends nothing while it executes an action, so that silence does not prove a dead link."""
    may_be_executing = isinstance(error, httpx.ReadTimeout) and not request.is_poll
    return LONGEST_ATTEMPT_SECONDS if may_be_executing else LINK_SILENCE_SECONDS


def longest_silence(response: httpx.Response) -> float:
    """Returns the seconds after which a silent stream counts as lost."""
    interval = response.headers.get("x-keep-alive-ms", "")
    return MISSED_KEEP_ALIVES_MAX * int(interval) / 1000 if interval.isdecimal() else STREAM_SILENCE_SECONDS


def _document(response: httpx.Response, body: bytes, url: str, proxies: Proxies) -> Any:
    """Returns the JSON of a successful response, and raises the error of any other."""
    if response.status_code == 204:
        return None
    with suppress(KeyError, TypeError, ValueError):
        document = parse(body)
        if not response.is_success:
            raise error_from(document["error"])
        if isinstance(document, dict):
            return document
    source = proxies.describe(url)
    summary = f"{source} returned status {response.status_code}: {body[:200].decode(errors='replace')}"
    if response.status_code in (408, 429) or response.is_server_error:
        raise _ProxyError(summary)
    raise unexpected_response(f"the response is not from an Apus node; {summary}")


def _job_document(response: httpx.Response, body: bytes, url: str, proxies: Proxies) -> Any:
    """Like `_document`, but treats every response of a proxy as an outage, except a limit on the size."""
    try:
        document = _document(response, body, url, proxies)
    except UnexpectedResponseError as error:
        if response.status_code == 413:
            raise
        raise _ProxyError(error.message) from None
    if document is None or "output" not in document:
        raise _ProxyError(f"the response with status {response.status_code} is not from an Apus node")
    return document


def _retry_after(response: httpx.Response) -> float:
    """Returns the seconds of `Retry-After`, which is a number or a date, or 0 if it is missing or invalid."""
    text = response.headers.get("retry-after", "")
    seconds = 0.0
    with suppress(ValueError, OverflowError):
        date = parsedate_tz(text)
        seconds = mktime_tz(date) - time.time() if date else float(text)
    return min(seconds, LONGEST_RETRY_AFTER_SECONDS) if seconds > 0 else 0


def _is_certificate_error(error: BaseException | None) -> bool:
    while error and not isinstance(error, ssl.SSLCertVerificationError):
        error = error.__cause__ or error.__context__
    return error is not None


def _final_error(
    request: Request, server: str, problem: Exception, was_sent: bool, timeout: float
) -> ApusError:
    reason = str(problem) or type(problem).__name__
    if not was_sent:
        return UnreachableError("client", "unreachable", f"cannot connect to {server}: {reason}")
    return RequestTimeoutError(
        "client",
        "timed_out",
        f"{request.method} {request.path} did not complete within {timeout:g} s at {server} ({reason})",
        {"idempotency_key": request.idempotency_key} if request.idempotency_key else None,
    )
