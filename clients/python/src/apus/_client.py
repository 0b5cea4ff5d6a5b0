"""The asyncio client, which also implements the synchronous one."""

import logging
import ssl
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from datetime import datetime
from enum import Enum
from typing import Any, Self, TypeAlias
from urllib.parse import quote, urlencode

from ._actor import AsyncActor
from ._address import Address
from ._codec import decode, encode
from ._cursor import Opened
from ._documents import ActorInfo
from ._environment import router_for, tls_or_default, token_or_default
from ._pool import PooledTransport
from ._session import Headers, Request, Session
from ._streams import AsyncStream
from ._transport import Transport

FilterValue: TypeAlias = str | float | bool | datetime | Enum
Filter: TypeAlias = Mapping[str, FilterValue | Sequence[FilterValue]]


class AsyncClient:
    """A client for a node or a cluster. Tasks, event loops and forked processes can share it.

    The defaults of `nodes`, `token` and `tls` are those of the `apus` command: `APUS_NODE` or the local node,
    `APUS_ACCESS_TOKEN` or `APUS_ACCESS_TOKEN_FILE`, and `APUS_CA_FILE`. `token=""` sends no token.

    Args:
        nodes: The URLs of one or more nodes or proxies, as a sequence or separated by commas.
        token: An access token or a JWT, or a function that returns the current one for each attempt.
        timeout: The default time limit of a request in seconds, including its retries.
        routing: Whether to discover the cluster's nodes and send each request to the actor's owner.
        tls: The TLS settings, for example to trust a private certificate authority.
        headers: Further headers, such as `traceparent`, or a function that returns them for each attempt.
    """

    _transport: Callable[[ssl.SSLContext | None], Transport] = PooledTransport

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
        router, token = router_for(nodes, follows_map=routing), token_or_default(token)
        self._session: Session = Session(
            self._transport(tls_or_default(tls)),
            router,
            token,
            timeout,
            headers,
            retries_tokens=callable(token),
        )

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the connections. Requests that are still pending fail with `client.closed`."""
        await self._session.close()

    def actor(self, kind: str, key: str | Sequence[str]) -> AsyncActor:
        """Returns a reference to an actor. A key is one string, or a sequence of up to eight."""
        return AsyncActor(self._session, Address.of(kind, key))

    def search(self, filter: Filter, *, sort: str = "key", page_size: int = 100) -> AsyncStream[ActorInfo]:
        """Lists all actors that match a filter, such as `{"kind": "order", "attr.total.gte": 100}`."""
        path = "/actors?" + _query({**filter, "sort": sort, "limit": page_size})

        async def actors() -> AsyncGenerator[ActorInfo | Opened, None]:
            page = await self._session.fetch(Request("GET", path))
            _warn_about_omitted_kinds(page)
            yield Opened()
            while True:
                for document in page["actors"]:
                    yield decode(document, ActorInfo)
                if not page["more"]:
                    return
                page = await self._session.fetch(Request("GET", f"{path}&{_query({'after': page['next']})}"))

        return AsyncStream(actors())

    async def count(self, filter: Filter) -> int:
        """Returns the number of actors that match a filter."""
        counts = await self._session.fetch(Request("GET", f"/actors/count?{_query(filter)}"))
        _warn_about_omitted_kinds(counts)
        return decode(counts["count"], int)


def _warn_about_omitted_kinds(result: Mapping[str, Any]) -> None:
    if kinds := result.get("omittedKinds"):
        logging.getLogger("apus").warning(
            "the result omits kinds that the token may not list: %s", ", ".join(kinds)
        )


def _query(parameters: Filter) -> str:
    pairs: list[tuple[str, str]] = []
    for name, given in parameters.items():
        values = given if isinstance(given, Sequence) and not isinstance(given, str) else [given]
        # Omitting the condition would select every actor instead of none.
        if not values or any(value is None for value in values):
            raise ValueError(f"the filter's condition {name!r} has no value")
        for value in values:
            plain = value.value if isinstance(value, Enum) else value
            pairs.append((name, plain if isinstance(plain, str) else encode(plain).decode().strip('"')))
    return urlencode(pairs, quote_via=quote)
