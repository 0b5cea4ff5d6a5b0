"""The parts of a worker that need no node."""

import asyncio
import functools
import ssl
from dataclasses import dataclass

import httpx
import pytest
from servers import error_reply, event_reply, json_reply

import apus
from apus._outgoing import Outgoing
from apus._pool import READ_BUFFER_BYTES, PooledTransport
from apus.testing import FakeStep


@dataclass
class Book:
    file: apus.Blob
    pages: int


def print_book(job: apus.Job, book: Book):
    for page in range(job.checkpoint or 0, book.pages):
        job.emit(page, checkpoint=page + 1)
    return job.blobs.store(job.blobs.read(book.file) * 2)


async def print_book_async(job: apus.AsyncJob, book: "Book"):
    for page in range(job.checkpoint or 0, book.pages):
        await job.emit(page, checkpoint=page + 1)
    return await job.blobs.store(await job.blobs.read(book.file) * 2)


@pytest.mark.parametrize("handler", [print_book, print_book_async, functools.partial(print_book_async)])
def test_a_fake_step_cancels_and_resumes_a_handler(handler):
    step = FakeStep(cancel_after=2)
    book = {"file": step.blobs.store(b"x" * 300_000), "pages": 4}
    with pytest.raises(apus.JobCancelled):
        step.run(handler, book)
    assert (step.emitted, step.checkpoint) == ([0, 1], 2)
    assert step.blobs.read(step.run(handler, book)) == b"x" * 600_000
    assert step.emitted == [0, 1, 2, 3]


def test_a_fake_step_rejects_the_same_values_as_a_worker():
    with pytest.raises(TypeError, match="the input has no member 'file'"):
        FakeStep().run(print_book, {"pages": 1})
    with pytest.raises(apus.Unretryable, match="cannot encode"):
        FakeStep().run(lambda job, input: object())


def test_a_handler_can_declare_that_it_has_no_input():
    def ping(job: apus.Job, input: None):
        return "pong"

    assert FakeStep().run(ping) == "pong"


def test_invalid_registrations_are_rejected():
    worker = apus.Worker("127.0.0.1:1")
    with pytest.raises(RuntimeError, match="at least one handler"):
        worker.run()
    assert worker.task("print")(print_book) is print_book
    for name, options, handler, message in [
        ("print", {}, print_book, "already has a handler"),
        ("a b", {}, print_book, "not a valid task name"),
        (print_book, {}, print_book, "not a valid task name"),
        ("a", {"slots": 0}, print_book, "slots must be"),
        ("a", {}, lambda input: None, "must take a job and an input"),
        ("a", {"process": True}, print_book_async, "synchronous function"),
        ("a", {"process": True}, lambda job, input: None, "top level"),
    ]:
        with pytest.raises((TypeError, ValueError), match=message):
            worker.task(name, **options)(handler)


def exchange(response):
    """Sends two requests to a server that always gives this response. Returns bodies and connections."""
    connections = []

    async def serve(reader, writer):
        connections.append(writer)
        while not writer.is_closing() and await reader.read(1000):
            writer.write(response.removesuffix(b"<close>"))
            if response.endswith(b"<close>"):
                writer.close()

    async def main():
        transport = PooledTransport(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
        async with await asyncio.start_server(serve, "127.0.0.1") as server:
            url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            request = Outgoing("POST", url, "/", {}, b"{}", seconds=120)
            try:
                return [(await transport.open(request)).content for _ in range(2)], len(connections)
            finally:
                await transport.close()
                for writer in connections:
                    writer.close()
                    await writer.wait_closed()

    return asyncio.run(main())


@pytest.mark.parametrize(
    ("response", "connections"),
    [
        (b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nAb", 1),
        (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200\r\ncontent-length:2\r\n\r\nAb", 1),
        (
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1;a\r\nA\r\n01\r\nb\r\n0\r\nA: b\r\n\r\n",
            1,
        ),
        (b"HTTP/1.1 200 OK\r\nConnection: Close\r\nContent-Length: 2\r\n\r\nAb<close>", 2),
        (b"HTTP/1.0 200 OK\r\n\r\nAb<close>", 2),
    ],
)
def test_the_pool_reads_every_framing_of_a_response(response, connections):
    assert exchange(response) == ([b"Ab", b"Ab"], connections)


def test_connections_that_share_a_read_buffer_receive_their_own_responses():
    size = 3 * READ_BUFFER_BYTES

    async def serve(reader, writer):
        request = await reader.readuntil(b"\r\n\r\n")
        letter = request.removeprefix(b"GET /")[:1]
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (size, letter * size))
        writer.close()
        await writer.wait_closed()

    async def main():
        transport = PooledTransport(None)
        async with await asyncio.start_server(serve, "127.0.0.1") as server:
            url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            requests = [Outgoing("GET", url, f"/{letter}", {}, None, seconds=120) for letter in "abcd"]
            responses = await asyncio.gather(*map(transport.open, requests))
            await transport.close()
        return [(len(response.content), set(response.text)) for response in responses]

    assert asyncio.run(main()) == [(size, {letter}) for letter in "abcd"]


def test_the_pool_does_not_wait_for_the_end_of_an_unexpected_stream():
    assert exchange(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n") == ([b"", b""], 2)


@pytest.mark.parametrize(
    "response", [b"", b"SSH-2.0\r\n\r\n", b"HTTP/1.1 200\r\nContent-Length: 3\r\n\r\nAb"]
)
def test_the_pool_reports_a_broken_response_as_a_transport_error(response):
    with pytest.raises(httpx.ReadError):
        exchange(response + b"<close>")


def test_one_rejection_of_an_accepted_token_ends_neither_the_worker_nor_its_job(fake):
    offer = 'data: {"type":"offer","lease":"l","kind":"a","key":["b"]}\n\n'
    job = {"input": 1, "attempt": 1, "idempotencyKey": "k", "step": "s", "leaseMs": 3_600_000}
    rejection = error_reply("access.unauthenticated", 401)
    replies = {
        "work": [event_reply(offer), rejection, event_reply("")],
        "start": [rejection, json_reply({"output": job})],
        "finish": [json_reply({"output": {}})],
    }
    worker = apus.Worker(fake.url, token="token", routing=False)
    worker.task("t")(lambda job, input: input + 1)

    def reply(request):
        pending = replies.get(request.path.rsplit("/")[-1])
        response = pending.pop(0) if pending else event_reply("")
        if not any(replies.values()):
            worker.stop()
        return response

    fake.replies = [reply] * 1000
    worker.run()
    assert b'{"lease":"l","output":2}' in [request.body for request in fake.requests]


def test_a_checkpoint_is_converted_to_a_type():
    @dataclass
    class Position:
        segment: int

    def handler(job, input):
        return job.checkpoint_as(Position)

    assert FakeStep().run(handler) is None
    assert FakeStep(checkpoint=Position(3)).run(handler) == Position(3)
    with pytest.raises(TypeError, match="the checkpoint is 3"):
        FakeStep(checkpoint=3).run(handler)
