"""Retries, routing and resumption against scripted servers."""

import socket
import threading
import time

import httpx
import pytest
from servers import TOKEN, FakeNode, error_reply, event_reply, json_reply, wait_until

import apus
from apus._outgoing import Outgoing
from apus._transport import BlockingTransport


def map_reply(owner_url, cluster="c"):
    document = {"cluster": cluster, "node": 1, "version": 1, "partitions": 1, "seed": ["0", "0"]}
    return json_reply(document | {"nodes": [[1, owner_url]], "entries": [[0, 1, 1, 1]]})


@pytest.fixture
def actor(fake):
    with apus.Client(fake.url, timeout=120) as client:
        yield client.actor("counter", "a")


def test_a_lost_response_does_not_repeat_the_action(fake, actor, node):
    def forward(request):
        headers = {"Idempotency-Key": request.headers["Idempotency-Key"]}
        return json_reply(node.http.post(request.path, content=request.body, headers=headers).json())

    fake.replies = [lambda request: forward(request) and None, forward]
    assert actor.call("increment", 5) == 5
    assert node.get("/v2/actors/counter/a")["state"] == {"count": 5}


def test_temporary_errors_are_retried_with_one_key(fake, actor):
    fake.replies = [
        (502, "text/html", b"<h1>"),
        error_reply("node.moved", 503),
        None,
        json_reply({"output": 1}),
    ]
    assert actor.call("increment", 1) == 1
    first, *others = fake.headers("Idempotency-Key")
    assert first and others == [first] * 3


@pytest.mark.parametrize(
    ("reply", "error"),
    [
        (error_reply("user.sold_out", 422), apus.UserError),
        (error_reply("queue.full", 429), apus.QueueFullError),
        (error_reply("actor.parked", 503), apus.ApusError),
        ((200, "text/html", b"<h1>Welcome"), apus.UnexpectedResponseError),
        ((404, "application/json", b'{"error":"no"}'), apus.UnexpectedResponseError),
    ],
)
def test_permanent_errors_are_not_retried(fake, actor, reply, error):
    fake.replies = [reply]
    with pytest.raises(apus.ApusError) as caught:
        actor.call("increment", 1)
    assert type(caught.value) is error and len(fake.requests) == 1


def test_a_timeout_names_the_idempotency_key(fake, actor):
    with pytest.raises(apus.RequestTimeoutError) as caught:
        actor.call("increment", 1, timeout=1)
    assert set(wait_until(lambda: fake.headers("Idempotency-Key"))) == {
        caught.value.metadata["idempotency_key"]
    }


def test_the_timeout_of_an_action_names_the_idempotency_key(fake, actor):
    fake.replies = [error_reply("actor.action_timed_out", 504)]
    with pytest.raises(apus.ApusError) as caught:
        actor.call("increment", 1)
    assert fake.headers("Idempotency-Key") == [caught.value.metadata["idempotency_key"]]


def test_an_unlimited_wait_reports_a_node_that_was_never_reached():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with apus.Client(f"127.0.0.1:{closed.getsockname()[1]}", timeout=0.3) as client:
            with pytest.raises(apus.UnreachableError):
                client.actor("order", "a").result()


def test_a_frozen_node_is_abandoned(fake, monkeypatch):
    monkeypatch.setattr("apus._session.FIRST_ATTEMPT_SECONDS", 0.5)
    thaw = threading.Event()
    with FakeNode() as other, apus.Client([fake.url, other.url], timeout=120) as client:
        fake.replies = [lambda request: thaw.wait(120) and None]
        other.replies = [json_reply({"output": 1})] * 10
        assert client.actor("counter", "a").call("increment", 1) == 1
        thaw.set()


@pytest.mark.parametrize(
    ("cluster", "routing", "served_by"), [("c", True, 1), ("x", True, 0), ("c", False, 0)]
)
def test_only_a_verified_owner_receives_requests(fake, cluster, routing, served_by):
    with FakeNode() as owner, apus.Client(fake.url, token=TOKEN, routing=routing, timeout=120) as client:
        fake.map, owner.map = map_reply(owner.url), map_reply(owner.url, cluster)
        fake.replies, owner.replies = [json_reply({"output": 0})], [json_reply({"output": 1})]
        assert client.actor("counter", "a").call("increment", 1) == served_by


def test_a_stream_resumes_after_its_last_complete_event(fake, actor):
    fake.replies = [
        event_reply(""),
        event_reply('id: 1\ndata: "a\u2028\u0085"\n\nid: 2\ndata: "cut'),
        event_reply('id: 2\ndata: 2\n\nevent: error\ndata: {"group":"node","code":"moved","message":""}\n\n'),
        event_reply(":\n\nid: 3\r\ndata: [3,\r\ndata: 4]\r\n\r\nevent: end\ndata: null\n\n"),
    ]
    assert list(actor.call_stream("export")) == ["a\u2028\u0085", 2, [3, 4]]
    assert fake.headers("Last-Event-ID") == [None, None, "1", "2"]
    first, *others = fake.headers("Idempotency-Key")
    assert first and others == [first, None, None]


def test_a_stream_without_positions_never_restarts_silently(fake, actor):
    fake.replies = [event_reply("data: 1\n\n")]
    values = actor.call_stream("export")
    assert next(values) == 1
    with pytest.raises(apus.StreamInterruptedError):
        next(values)


def test_an_open_stream_can_be_silent_for_longer_than_an_attempt(fake, actor, monkeypatch):
    def respond_slowly(request):
        request.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: 1\n\n")
        time.sleep(0.6)
        request.wfile.write(b"data: 2\n\nevent: end\ndata: null\n\n")

    monkeypatch.setattr("apus._session.FIRST_ATTEMPT_SECONDS", 0.2)
    fake.replies = [respond_slowly] * 10
    assert list(actor.call_stream("export")) == [1, 2]


def test_a_stream_leaves_a_node_whose_keep_alive_comments_stop(fake, monkeypatch):
    thaw = threading.Event()

    def freeze(request):
        request.wfile.write(
            b"HTTP/1.0 200 OK\r\nContent-Type: text/event-stream\r\nX-Keep-Alive-Ms: 100\r\n\r\n"
        )
        request.wfile.write(b"id: 1\ndata: 1\n\n")
        thaw.wait(120)
        request.wfile.write(b"event: end\ndata: null\n\n")

    monkeypatch.setattr("apus._session.STREAM_SILENCE_SECONDS", 600)
    with FakeNode() as other, apus.Client([fake.url, other.url], timeout=120) as client:
        fake.replies, other.replies = [freeze], [event_reply("data: 2\n\nevent: end\ndata: null\n\n")]
        assert list(client.actor("counter", "a").call_stream("export")) == [1, 2]
        thaw.set()
        assert (fake.headers("X-Keep-Alive-Ms"), other.headers("Last-Event-ID")) == (["2000"], ["1"])


WAITS = {
    "result": (lambda actor: actor.result(), json_reply({"output": 1})),
    "request": (lambda actor: actor.request("q", 0), json_reply({"status": "completed", "response": 1})),
}


@pytest.mark.parametrize("wait", WAITS)
def test_a_long_wait_keeps_its_node_and_the_first_time_limit(fake, wait, monkeypatch):
    limits: list[float] = []
    send = BlockingTransport.open

    async def record(transport: BlockingTransport, request: Outgoing) -> httpx.Response:
        if request.method == "POST":
            limits.append(request.seconds)
        return await send(transport, request)

    monkeypatch.setattr(BlockingTransport, "open", record)
    function, reply = WAITS[wait]
    with FakeNode() as other, apus.Client([fake.url, other.url], timeout=120) as client:
        fake.health, fake.replies = json_reply({}), [json_reply({"status": "timedOut"})] * 5 + [reply]
        assert function(client.actor("order", "a")) == 1
    assert limits == [5] * 6 and len(set(fake.headers("Idempotency-Key"))) == 1
    assert all("timeoutMs" in request.path + request.body.decode() for request in fake.requests)


def test_a_wait_that_only_times_out_at_the_node_raises_an_error(fake, actor):
    fake.replies = [lambda request: time.sleep(0.1) or json_reply({"status": "timedOut"})] * 100
    with pytest.raises(apus.RequestTimeoutError):
        actor.result(timeout=0.5)


def test_waits_and_subscriptions_leave_a_node_that_is_cut_off(fake):
    def idle(request):
        request.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Type: text/event-stream\r\n\r\n:\n\n")
        # Block until the client disconnects.
        request.rfile.read()

    fake.health = error_reply("node.cut_off", 503)
    cases = [(function, json_reply({"status": "timedOut"}), reply) for function, reply in WAITS.values()]
    cases.append((lambda actor: next(actor.events("said")).value, idle, event_reply("data: 1\n\n")))
    for function, first, second in cases:
        with FakeNode() as other, apus.Client([fake.url, other.url], timeout=120) as client:
            fake.replies, other.replies = [first, second], [second]
            assert function(client.actor("order", "a")) == 1 and other.replies == []


def test_a_token_cannot_add_a_header(fake):
    with apus.Client(fake.url, token="a\r\nX: y") as client, pytest.raises(ValueError, match="Authorization"):
        client.actor("counter", "a").describe()
    assert fake.requests == []


def test_a_failed_upload_is_aborted(fake, actor):
    def content():
        yield bytes(300_000)
        raise OSError("the disk failed")

    fake.replies = [json_reply({"output": {}})] * 2
    with pytest.raises(OSError, match="disk"):
        actor.blobs.store(content())
    assert [request.path.split(":")[-1] for request in fake.requests] == ["blob-write", "blob-abort"]


def test_a_download_repeats_a_lost_range_and_accepts_a_proxy_that_ignores_ranges(fake, monkeypatch):
    monkeypatch.setattr(apus._blobs, "DOWNLOAD_BYTES", 3)
    binary = "application/octet-stream"
    fake.replies += [(206, binary, b"abc"), None, (200, binary, b"abcdef"), (416, binary, b"")]
    with apus.Client(fake.url) as client:
        assert client.actor("files", "a").blobs.read("id") == b"abcdef"
    assert fake.headers("Range") == ["bytes=0-2", "bytes=3-5", "bytes=3-5", "bytes=6-8"]
