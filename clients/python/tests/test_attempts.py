"""The body and the silence limit of each attempt of one request."""

import asyncio
from dataclasses import replace

import httpx
import pytest

import apus
from apus._outgoing import Outgoing
from apus._session import Request

CALL: Request = Request("POST", "/call", idempotency_key="key")


def attempts(request: Request, failures: list[type[httpx.RequestError]]) -> list[Outgoing]:
    sent: list[Outgoing] = []

    async def fail(outgoing: Outgoing) -> httpx.Response:
        if outgoing.path == "/healthz":
            return httpx.Response(200, json={})
        sent.append(outgoing)
        raise [*failures, EOFError][len(sent) - 1]("scripted")

    async def send() -> None:
        async with apus.AsyncClient("http://127.0.0.1:1", routing=False, timeout=600) as client:
            client._session.transport.open = fail
            with pytest.raises(EOFError):
                await client._session.send(request)

    asyncio.run(send())
    return sent


@pytest.mark.parametrize("failure", [httpx.ReadError, httpx.ReadTimeout, httpx.WriteError])
def test_every_attempt_has_the_same_body(failure: type[httpx.RequestError]) -> None:
    request = replace(CALL, body=b"1")
    sent = attempts(request, [httpx.ConnectError, failure, httpx.ConnectError])
    assert [each.body for each in sent] == [b"1"] * 4


@pytest.mark.parametrize(
    ("is_poll", "failure", "limits"),
    [
        (True, httpx.ReadTimeout, [5, 8, 8]),
        (False, httpx.ConnectTimeout, [5, 8, 8]),
        (False, httpx.WriteTimeout, [5, 8, 8]),
        (False, httpx.ReadTimeout, [5, 10, 20]),
    ],
)
def test_only_a_request_that_may_be_executing_waits_ten_seconds(
    is_poll: bool, failure: type[httpx.RequestError], limits: list[int]
) -> None:
    sent = attempts(replace(CALL, is_poll=is_poll), [failure] * 2)
    assert [each.seconds for each in sent] == limits
