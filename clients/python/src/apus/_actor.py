"""The operations on one actor."""

import math
from dataclasses import replace
from typing import Any, Literal, TypeAlias

from ._address import Address, path_segment
from ._blobs import AsyncBlobs
from ._codec import Result, check_type, decode, encode
from ._documents import ActorInfo, CommandResult, Event, StreamEvent
from ._session import POLL_MILLISECONDS, Request, Session
from ._session import idempotency_key as valid_key
from ._streams import AsyncStream, ServerEvent, follow

Start: TypeAlias = Literal["beginning", "oldest", "latest"]


class AsyncActor:
    """A reference to an actor. Creating the reference sends no request.

    These parameters have the same meaning in every method:

    - `returns` converts the JSON result to a type, such as a dataclass, a Pydantic model or `list[int]`.
    - `timeout` is in seconds and includes all retries.
    - `idempotency_key` replaces the generated key, so that a repeated call is recognized too.
    """

    def __init__(self, session: Session, address: Address) -> None:
        self._session: Session = session
        self._address: Address = address
        self.kind: str = address.kind
        self.key: tuple[str, ...] = address.key
        self.blobs: AsyncBlobs = AsyncBlobs(session, address)

    def __repr__(self) -> str:
        return f"<actor {self.kind} {list(self.key)}>"

    async def create(
        self, input: object = None, *, timeout: float | None = None, idempotency_key: str | None = None
    ) -> ActorInfo:
        """Creates the actor and starts its run, unless the actor exists.

        If the token may not read the actor, the result has only the kind and the key.
        """
        request = self._change("PUT", "", timeout, idempotency_key)
        if input is not None:
            request = replace(request, body=encode(input))
        document = await self._session.fetch(request)
        return decode(document, ActorInfo) if document else ActorInfo(self.kind, self.key)

    async def describe(self, *, timeout: float | None = None) -> ActorInfo:
        """Returns the actor's state and its run's status, without creating or waking the actor."""
        return decode(await self._session.fetch(self._read("GET", "", timeout)), ActorInfo)

    async def destroy(
        self,
        *,
        rollback: Literal[False] | None = None,
        abandon: bool = False,
        timeout: float | None = None,
        idempotency_key: str | None = None,
    ) -> None:
        """Deletes the actor and all of its data.

        The node refuses to discard the rollbacks of an unfinished run without `rollback=False`, and the owed
        ones without `abandon=True`.
        """
        if rollback is None and not abandon:
            request = self._change("DELETE", "", timeout, idempotency_key)
        else:
            body = {"includeKept": True, "rollback": rollback, "abandon": abandon}
            request = self._post("/delete", body, timeout, idempotency_key)
        await self._session.fetch(request)

    async def call(
        self,
        action: str,
        input: object = None,
        *,
        returns: type[Result] | None = None,
        timeout: float | None = None,
        idempotency_key: str | None = None,
    ) -> Result:
        """Calls an action or a query, and returns its output."""
        check_type(returns)
        request = self._post(f"/actions/{path_segment(action)}", input, timeout, idempotency_key)
        document = await self._session.fetch(request)
        return decode(document["output"], returns)

    def call_stream(
        self, action: str, input: object = None, *, returns: type[Result] | None = None
    ) -> AsyncStream[Result]:
        """Calls a streaming action, and iterates over its values."""
        check_type(returns)
        request = self._post(f"/actions/{path_segment(action)}", input, None, None)
        return AsyncStream(follow(self._session, request, lambda event: decode(event.data, returns)))

    async def send(
        self,
        queue: str,
        body: object,
        *,
        delay: float | None = None,
        priority: int | None = None,
        dedup_key: str | None = None,
        timeout: float | None = None,
        idempotency_key: str | None = None,
    ) -> int:
        """Sends a message, and returns its ID when it is durable. `delay` is in seconds."""
        delay_ms = None if delay is None else math.ceil(delay * 1000)
        message = _message(body, delayMs=delay_ms, priority=priority, dedupKey=dedup_key)
        request = self._post(f"/queues/{path_segment(queue)}", message, timeout, idempotency_key)
        return decode((await self._session.fetch(request))["id"], int)

    async def request(
        self,
        queue: str,
        body: object,
        *,
        returns: type[Result] | None = None,
        priority: int | None = None,
        dedup_key: str | None = None,
        timeout: float | None = None,
        idempotency_key: str | None = None,
    ) -> Result:
        """Sends a message to a completable queue, and returns the reply. A timeout leaves it queued."""
        check_type(returns)
        message = _message(
            body, wait=True, timeoutMs=POLL_MILLISECONDS, priority=priority, dedupKey=dedup_key
        )
        request = self._post(f"/queues/{path_segment(queue)}", message, timeout, idempotency_key)
        document = await self._session.fetch(replace(request, is_poll=True))
        return decode(document.get("response"), returns)

    async def result(self, *, returns: type[Result] | None = None, timeout: float | None = None) -> Result:
        """Waits for the run's output, by default without a time limit.

        Raises `RunFailedError` or `RunCancelledError` if the run ends without one.
        """
        check_type(returns)
        path = f"/await?timeoutMs={POLL_MILLISECONDS}"
        request = self._read("POST", path, math.inf if timeout is None else timeout)
        document = await self._session.fetch(replace(request, is_poll=True))
        return decode(document.get("output"), returns)

    async def cancel(self, *, rollback: bool | None = None, timeout: float | None = None) -> CommandResult:
        """Cancels the run. If it has rollbacks, `rollback` must say whether to run or to discard them."""
        request = self._post("/cancel", {} if rollback is None else {"rollback": rollback}, timeout, None)
        return decode(await self._session.fetch(request), CommandResult)

    def events(
        self, name: str, *, returns: type[Result] | None = None, after: str | None = None
    ) -> AsyncStream[Event[Result]]:
        """Subscribes to an event. Only retained events are delivered after a lost connection."""

        def convert(event: ServerEvent) -> Event[Result]:
            return Event(decode(event.data, returns), event.id)

        request = replace(self._read("GET", f"/events/{path_segment(name)}", None), last_event_id=after)
        check_type(returns)
        return AsyncStream(follow(self._session, request, convert, allows_gaps=True))

    def stream(
        self,
        name: str,
        *,
        returns: type[Result] | None = None,
        start: Start = "beginning",
        after: str | None = None,
        wait: bool = True,
    ) -> AsyncStream[StreamEvent[Result]]:
        """Reads a durable stream until it ends. `after` is an event's offset, and overrides `start`.

        If the stream does not exist yet, waits for it, or raises `NotFoundError` if `wait` is false.
        """

        def convert(event: ServerEvent) -> StreamEvent[Result]:
            item: StreamEvent[Any] = decode(event.data, StreamEvent)
            return replace(item, value=decode(item.value, returns)) if item.type == "value" else item

        path = f"/streams/{path_segment(name)}?from={path_segment(start)}&wait={'true' if wait else 'false'}"
        request = replace(self._read("GET", path, None), last_event_id=after)
        check_type(returns)
        return AsyncStream(follow(self._session, request, convert))

    def _read(self, method: str, path: str, timeout: float | None) -> Request:
        return Request(method, self._address.path + path, self._address, timeout=timeout)

    def _change(self, method: str, path: str, timeout: float | None, key: str | None) -> Request:
        return replace(self._read(method, path, timeout), idempotency_key=valid_key(key))

    def _post(self, path: str, body: object, timeout: float | None, key: str | None) -> Request:
        return replace(self._change("POST", path, timeout, key), body=encode(body))


def _message(body: object, **options: object) -> object:
    present = {name: value for name, value in options.items() if value is not None}
    return {"body": body} | present
