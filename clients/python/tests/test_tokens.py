"""Streams and waits outlive a token if the client has a token function."""

import itertools
import random
from collections.abc import Callable
from typing import Any

import pytest
from servers import FakeNode, error_reply, event_reply, json_reply

import apus

REJECTION: Any = error_reply("access.unauthenticated", 401)
UNDECIDED: Any = json_reply(
    {
        "error": {
            "group": "access",
            "code": "forbidden",
            "message": "",
            "metadata": {"reason": "authorize_failed"},
        }
    },
    403,
)
PENDING: Any = json_reply({"status": "timedOut"})
EXPIRY: str = 'event: error\ndata: {"group":"access","code":"unauthenticated","message":""}\n\n'
END: str = "event: end\ndata: null\n\n"


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("apus._token_retry.FIRST_PAUSE_SECONDS", 0.001)
    # A repeated attempt on a slow machine would consume a scripted reply.
    monkeypatch.setattr("apus._session.FIRST_ATTEMPT_SECONDS", 60)
    monkeypatch.setattr("apus._session.LINK_SILENCE_SECONDS", 60)


def value(number: int) -> str:
    return f'id: {number}\ndata: {{"type":"value","offset":"{number}","value":{number}}}\n\n'


def numbered(failures: tuple[int, ...] = ()) -> Callable[[], str]:
    numbers = itertools.count()

    def token() -> str:
        number = next(numbers)
        if number in failures:
            raise OSError("the issuer is offline")
        return str(number)

    return token


def connect(fake: FakeNode, token: str | Callable[[], str]) -> apus.Client:
    return apus.Client(fake.url, token=token, routing=False, timeout=120)


@pytest.mark.parametrize("seed", range(6))
def test_a_stream_resumes_after_each_expiry(fake: FakeNode, seed: int) -> None:
    choices = random.Random(seed)
    positions: list[str | None] = [None]
    for number in range(3):
        rejections = choices.randrange(4)
        fake.replies += [event_reply(value(number) + EXPIRY), *[REJECTION] * rejections]
        positions += [str(number)] * (rejections + 1)
    fake.replies.append(event_reply(END))
    with connect(fake, numbered(tuple(choices.sample(range(1, 8), 2)))) as client:
        actor = client.actor("box", "a")
        open_stream = [actor.stream, actor.events, actor.call_stream][seed % 3]
        assert len(list(open_stream("lines"))) == 3
    assert fake.headers("Last-Event-ID") == positions
    assert len(set(fake.headers("Authorization"))) == len(positions)


def test_a_wait_continues_with_a_later_token(fake: FakeNode) -> None:
    fake.replies = [PENDING, REJECTION, REJECTION, REJECTION, json_reply({"output": 7})]
    with connect(fake, numbered(failures=(2,))) as client:
        assert client.actor("box", "a").result() == 7


def test_a_call_is_repeated_once_with_its_idempotency_key(fake: FakeNode) -> None:
    fake.replies = [REJECTION, json_reply({"output": 7}), REJECTION, REJECTION]
    with connect(fake, numbered(failures=(4,))) as client:
        actor = client.actor("box", "a")
        assert actor.call("add") == 7
        assert len(set(fake.headers("Idempotency-Key"))) == 1
        with pytest.raises(apus.AccessError):
            actor.call("add")
        with pytest.raises(OSError, match="offline"):
            actor.call("add")


@pytest.mark.parametrize(
    ("token", "replies"),
    [
        ("fixed", [event_reply(value(1) + EXPIRY)]),
        (numbered(), [event_reply("data: 1\n\n" + EXPIRY)]),
        (numbered(), [event_reply(value(1) + EXPIRY), error_reply("access.forbidden", 403)]),
    ],
)
def test_a_definite_rejection_ends_a_stream(fake: FakeNode, token: Any, replies: list[Any]) -> None:
    fake.replies = list(replies)
    with connect(fake, token) as client, pytest.raises(apus.AccessError):
        list(client.actor("box", "a").call_stream("lines"))
    assert len(fake.requests) == len(replies)


@pytest.mark.parametrize("reply", [REJECTION, UNDECIDED, event_reply(EXPIRY)])
def test_a_stream_reports_a_lasting_rejection(
    fake: FakeNode, reply: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("apus._token_retry.GRACE_SECONDS", 0.1)
    fake.replies = [event_reply(value(1) + EXPIRY), *[reply] * 20, event_reply(END)]
    with connect(fake, numbered()) as client, pytest.raises(apus.AccessError):
        list(client.actor("box", "a").call_stream("lines"))


@pytest.mark.parametrize("token", ["fixed", numbered()])
def test_only_running_requests_outlast_a_failure_of_authorize(fake: FakeNode, token: Any) -> None:
    with connect(fake, token) as client:
        actor = client.actor("box", "a")
        fake.replies = [event_reply(value(1)), UNDECIDED, UNDECIDED, event_reply(value(2) + END)]
        assert len(list(actor.stream("lines"))) == 2
        for first in (PENDING, error_reply("node.unavailable", 503)):
            fake.replies = [first, UNDECIDED, UNDECIDED, json_reply({"output": 7})]
            assert actor.result() == 7
        fake.replies = [UNDECIDED, json_reply({"output": 7})]
        with pytest.raises(apus.AccessError):
            actor.result()
