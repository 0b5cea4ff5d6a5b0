"""One suite for the four ways in which a request travels: blocking or asyncio, with or without `httpx`."""

import asyncio
import gzip
import math
import os
import random
import socket
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from email.utils import formatdate
from pathlib import Path
from typing import Any

import httpx
import pytest
from servers import FakeHandler, FakeNode, error_reply, json_reply

import apus
from apus._outgoing import Outgoing
from apus._proxies import Proxies

# Creates a client, and returns a function that calls an action.
Connect = Callable[..., Callable[[], Any]]
ONE: tuple[int, str, bytes] = json_reply({"output": 1})


@pytest.fixture(autouse=True)
def without_proxies(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in list(os.environ):
        if name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)


@pytest.fixture(params=["blocking", "blocking httpx", "pool", "httpx"])
def connect(request: pytest.FixtureRequest) -> Iterator[Connect]:
    async def call(actor: apus.AsyncActor) -> Any:
        if request.param == "pool":
            return await actor.call("get")
        async with actor.call_stream("get") as values:
            return await anext(values)

    def first_value(actor: apus.Actor) -> Any:
        with actor.call_stream("get") as values:
            return next(values)

    def connect(nodes: str | list[str], **options: Any) -> Callable[[], Any]:
        options = {"routing": False, "timeout": 120} | options
        if request.param.startswith("blocking"):
            actor = stack.enter_context(apus.Client(nodes, **options)).actor("box", "a")
            return lambda: actor.call("get") if request.param == "blocking" else first_value(actor)
        client = apus.AsyncClient(nodes, **options)
        return lambda: runner.run(call(client.actor("box", "a")))

    with ExitStack() as stack, asyncio.Runner() as runner:
        yield connect


def response(status: int, body: bytes = b"", header: str = "Server: test") -> bytes:
    return f"HTTP/1.1 {status} X\r\n{header}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body


def keeping_open(data: bytes) -> Callable[[FakeHandler], None]:
    def respond(request: FakeHandler) -> None:
        request.close_connection = False
        request.wfile.write(data)

    return respond


def client_port(request: FakeHandler) -> None:
    keeping_open(response(200, b'{"output":%d}' % request.client_address[1]))(request)


def test_the_node_receives_the_whole_timeout(fake: FakeNode, connect: Connect) -> None:
    fake.replies = [ONE, ONE]
    connect(fake.url, timeout=3600)()
    connect(fake.url, timeout=math.inf)()
    limited, unlimited = fake.headers("X-Time-Left-Ms")
    assert 3_000_000 < int(limited) <= 3_600_000 and unlimited is None


@pytest.mark.parametrize("start", [b"HTTP/1.1 200 OK\r\nA: b", b'HTTP/1.1 200 OK\r\n\r\n{"output":1}'])
def test_the_timeout_ends_a_response_that_keeps_arriving(
    fake: FakeNode, connect: Connect, start: bytes
) -> None:
    completed = threading.Event()

    def trickle(request: FakeHandler) -> None:
        with suppress(OSError):
            for piece in [start, *[b" "] * 1000]:
                request.wfile.write(piece)
                time.sleep(0.02)
            completed.set()

    fake.replies = [trickle]
    with pytest.raises((apus.RequestTimeoutError, apus.UnreachableError)):
        connect(fake.url, timeout=0.5)()
    assert not completed.is_set()


@pytest.mark.parametrize("stray", [response(408), response(200, b'{"output":"stray"}')], ids=["408", "200"])
def test_data_on_an_idle_connection_is_not_a_reply(fake: FakeNode, connect: Connect, stray: bytes) -> None:
    fake.replies = [client_port, client_port, ONE]
    call = connect(fake.url)
    assert call() == call()
    fake.requests[0].connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    fake.requests[0].wfile.write(stray)
    assert call() == 1


@pytest.mark.parametrize("size", [1, 7, 1 << 20])
def test_a_chunked_response_is_read_in_any_pieces(fake: FakeNode, connect: Connect, size: int) -> None:
    text = "a" * (50 if size < 100 else 300_000)
    chunks = [b'{"output":"', text.encode(), b'"}', b""]
    data = b"HTTP/1.1 102 Processing\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
    data += b"".join(b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in chunks)

    def respond(request: FakeHandler) -> None:
        request.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for start in range(0, len(data), size):
            keeping_open(data[start : start + size])(request)

    fake.replies = [respond, client_port]
    call = connect(fake.url)
    assert call() == text
    assert call() == fake.requests[0].client_address[1]


def test_a_truncated_response_is_requested_again(fake: FakeNode, connect: Connect) -> None:
    starts = [b"HTTP/1.1 200", response(200, b'{"output":22}')[:-2]]
    fake.replies = [*[lambda request, start=start: request.wfile.write(start) for start in starts], ONE]
    assert connect(fake.url)() == 1


def test_errors_of_a_proxy_are_retried(fake: FakeNode, connect: Connect) -> None:
    fake.replies = [*[(status, "text/html", b"<h1>") for status in (408, 500, 520)], ONE]
    assert connect(fake.url)() == 1
    assert len(set(fake.headers("Idempotency-Key"))) == 1


def test_a_compressed_response_is_read(fake: FakeNode, connect: Connect) -> None:
    bodies = [b"damaged", gzip.compress(b'{"output":1}')]
    fake.replies = [keeping_open(response(200, body, "Content-Encoding: gzip")) for body in bodies]
    assert connect(fake.url)() == 1
    assert fake.headers("Accept-Encoding") == ["identity"] * 2


def test_further_headers_are_sent_and_checked(fake: FakeNode, connect: Connect) -> None:
    fake.replies = [ONE]
    connect(fake.url, headers=lambda: {"traceparent": "t"})()
    for headers in ({"idempotency-key": "k"}, {"a b": "c"}, {"a": "b\r\nc: d"}):
        with pytest.raises(ValueError, match="header"):
            connect(fake.url, headers=headers)()
    assert (fake.headers("traceparent"), fake.headers("User-Agent")) == (["t"], ["apus-client (Python)"])


@pytest.mark.parametrize("form", ["seconds", "date", "node"])
def test_retry_after_is_honored(
    fake: FakeNode, connect: Connect, form: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    pauses: list[float] = []

    async def record(session: object, seconds: float) -> None:
        pauses.append(seconds)

    monkeypatch.setattr("apus._session.Session._pause", record)
    value = formatdate(time.time() + 3000, usegmt=True) if form == "date" else "3000"
    body = error_reply("access.limited", 429)[2] if form == "node" else b""
    fake.replies = [keeping_open(response(429, body, f"Retry-After: {value}")), ONE]
    assert connect(fake.url, timeout=math.inf)() == 1
    assert pauses == [pytest.approx(3000, rel=0.1)]


def test_retry_after_does_not_delay_another_server(fake: FakeNode, connect: Connect) -> None:
    with FakeNode() as other:
        fake.replies = [keeping_open(response(503, header="Retry-After: 3000"))]
        other.replies = [keeping_open(response(503, header="Retry-After: nan")), ONE]
        assert connect([fake.url, other.url])() == 1
    assert len(fake.requests) == 1


@pytest.mark.parametrize("scheme", ["http", "socks5", "socks"])
def test_a_local_node_needs_no_proxy(
    fake: FakeNode, connect: Connect, scheme: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with FakeNode() as proxy:
        monkeypatch.setenv("ALL_PROXY", proxy.url.replace("http", scheme))
        monkeypatch.setenv("NO_PROXY", "fd00::/8,[::2]")
        fake.replies = [ONE]
        assert connect(fake.url)() == 1 and proxy.requests == []


def test_a_proxy_is_used_and_named(fake: FakeNode, connect: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("apus._proxies._ALWAYS_DIRECT", ())
    with FakeNode() as proxy:
        address = proxy.url.removeprefix("http://")
        monkeypatch.setenv("HTTP_PROXY", f"user:secret@{address}")
        proxy.replies = [ONE, (407, "text/html", b"")]
        call = connect(fake.url)
        assert call() == 1 and proxy.requests[0].path.startswith(fake.url)
        with pytest.raises(apus.UnexpectedResponseError, match=f"through the proxy {proxy.url}"):
            call()
        monkeypatch.setenv("HTTP_PROXY", f"socks://user:secret@{address}")
        with pytest.raises(apus.UnreachableError, match=f"through the proxy socks://{address}.*NO_PROXY"):
            connect(fake.url)()


@pytest.mark.parametrize(
    ("entry", "direct", "proxied"),
    [
        ("", "localhost", "localhost.test"),
        ("", "[::1]", "[::2]"),
        ("a.test, 10.0.0.0/8", "10.1.2.3", "11.1.2.3"),
        ("fd00::/8", "[fd00::80]", "[fe00::1]"),
        ("fd00::80", "[fd00::80]", "[fd00::81]"),
        ("[fd00::1]:81", "[fd00::1]:81", "[fd00::1]:82"),
        (".B.test", "a.b.test", "ab.test"),
        ("http://b.test:80", "b.test", "b.test:81"),
    ],
)
def test_no_proxy_selects_hosts(
    entry: str, direct: str, proxied: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HTTP_PROXY", "proxy.test")
    monkeypatch.setenv("NO_PROXY", entry)
    chosen = [Proxies().choose(httpx.URL(f"http://{host}")) for host in (direct, proxied)]
    assert chosen == [None, "http://proxy.test"]


def test_an_authority_needs_no_key_usage(
    connect: Connect, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    create_context = ssl.create_default_context

    def as_in_newer_pythons(**options: Any) -> ssl.SSLContext:
        context = create_context(**options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    for options in (
        "-subj /CN=ca -keyout ca.key -out ca.pem",
        "-subj /CN=node -keyout node.key -out node.pem -CA ca.pem -CAkey ca.key "
        "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE",
    ):
        command = f"openssl req -x509 -newkey ed25519 -nodes {options}"
        subprocess.run(command.split(), cwd=tmp_path, check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "node.pem", tmp_path / "node.key")
    monkeypatch.setattr(ssl, "create_default_context", as_in_newer_pythons)
    with FakeNode(tls) as server:
        server.replies = [client_port] * 2
        with pytest.raises(apus.UnreachableError, match="CERTIFICATE_VERIFY_FAILED"):
            connect(server.url)()
        monkeypatch.setenv("APUS_CA_FILE", str(tmp_path / "ca.pem"))
        call = connect(server.url)
        assert call() == call()


def test_event_loops_share_a_client(fake: FakeNode) -> None:
    actor = apus.AsyncClient(fake.url, routing=False, timeout=120).actor("box", "a")

    async def call_twice() -> None:
        assert await actor.call("get") == await actor.call("get")
        assert [port async for port in actor.call_stream("get")]

    fake.replies = [client_port] * 18
    with ThreadPoolExecutor(2) as threads:
        list(threads.map(lambda _: asyncio.run(call_twice()), range(6)))
    assert len(fake.requests) == 18


FORKING: str = """
import asyncio, gc, os, sys, apus
client = getattr(apus, sys.argv[2])(sys.argv[1], routing=False, timeout=120)
loop = asyncio.new_event_loop()
is_async = isinstance(client, apus.AsyncClient)
run = lambda result: loop.run_until_complete(result) if is_async else result
read = anext if is_async else next
actor = client.actor("box", "a")
stream = actor.call_stream("lines")
assert run(read(stream)) == 1
port = run(actor.call("get"))
if os.fork() == 0:
    loop = asyncio.new_event_loop()
    assert run(actor.call("get")) != port
    try:
        run(read(stream))
    except apus.StreamInterruptedError:
        run(stream.close())
        run(client.close())
        gc.collect()
        os._exit(0)
    os._exit(1)
assert os.wait()[1] == 0
assert run(actor.call("get")) == port and run(read(stream)) == 2
run(stream.close())
run(client.close())
"""


@pytest.mark.parametrize("name", ["Client", "AsyncClient"])
def test_a_forked_process_leaves_the_connections_to_its_parent(fake: FakeNode, name: str) -> None:
    def continue_stream(request: FakeHandler) -> None:
        fake.requests[0].wfile.write(b"data: 2\n\n")
        client_port(request)

    stream = keeping_open(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: 1\n\n")
    fake.replies = [stream, client_port, client_port, continue_stream]
    environment = os.environ | {"PYTHONPATH": str(Path(apus.__file__).parents[1])}
    subprocess.run([sys.executable, "-B", "-c", FORKING, fake.url, name], env=environment, check=True)


def test_the_pool_sends_the_same_message_as_httpx():
    generator = random.Random(1)
    nodes = ["http://a:7420", "https://a:443", "http://[::1]:1/apus/v%20", "https://bücher.example/é"]
    pieces = ["/", "a", "Z9", "%2E", "%", "~", ",", "-", ".", "..", "?", "=", "&", " ", "é", "@", "#"]
    for _ in range(2_000):
        request = Outgoing(
            generator.choice(["GET", "POST", "PUT", "DELETE"]),
            generator.choice(nodes),
            "/" + "".join(generator.choices(pieces, k=generator.randrange(6))),
            generator.choice([{}, {b"Host": b"other"}, {b"X-Name": "é".encode()}]),
            generator.choice([None, b"", b"{}"]),
            seconds=1,
        )
        expected = request.for_httpx(httpx.Timeout(1))
        head, _, body = request.encoded().partition(b"\r\n\r\n")
        first, *headers = head.split(b"\r\n")
        assert first == b"%s %s HTTP/1.1" % (expected.method.encode(), expected.url.raw_path)
        assert sorted(headers) == sorted(b"%s: %s" % header for header in expected.headers.raw)
        assert body == expected.content
