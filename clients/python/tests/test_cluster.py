"""Routing and failover in a cluster of three nodes."""

import threading
from concurrent.futures import ThreadPoolExecutor

from servers import TOKEN, wait_until

import apus
from apus._address import Address
from apus._routing import PartitionMap


def key_owned_by(node, kind):
    known = PartitionMap.parse(node.get("/cluster/map"))
    keys = (f"k{number}" for number in range(1000))
    return next(key for key in keys if known.owner_url(Address.of(kind, key)) == node.url)


def test_each_request_reaches_the_owner(cluster):
    token = cluster[0].post("/access", {"may": ["call", "read"]})["token"]
    with apus.Client(cluster[0].url, token=token, timeout=120) as client:
        for node in cluster:
            key = key_owned_by(node, "counter")
            assert client.actor("counter", key).call("increment", 0) == 0
            assert client._inner._session.router.choose(Address.of("counter", key), float("inf")) == node.url


def test_calls_waits_events_and_uploads_survive_the_loss_of_the_only_configured_node(cluster):
    victim = cluster[0]
    keys = {
        kind: key_owned_by(victim, kind) for kind in ("counter", "order", "orderProcessor", "verifyAccount")
    }
    killed = threading.Event()
    counts = []
    with apus.Client(victim.url, token=TOKEN, timeout=120) as client, ThreadPoolExecutor(8) as pool:
        counter, order, processor, account = (client.actor(kind, key) for kind, key in keys.items())

        def count():
            while not killed.is_set():
                counts.append(counter.call("increment", 1))
            counts.append(counter.call("increment", 1))

        def content():
            yield b"a" * 300_000
            wait_until(lambda: len(counts) >= 20)
            victim.kill()
            killed.set()
            yield b"b" * 300_000

        order.create()
        with processor.events("statusUpdated") as events:
            try:
                pending = [pool.submit(order.result, timeout=120), *(pool.submit(count) for _ in range(4))]
                blob = account.blobs.store(content())
            finally:
                killed.set()
            order.send("approval", {"approved": True})
            for future in pending:
                future.result()
            processor.create()
            assert any(event.value == "fulfilled" for event in events)
        assert sorted(counts) == list(range(1, len(counts) + 1))
        assert counter.describe().state == {"count": len(counts)}
        assert account.blobs.read(blob) == b"a" * 300_000 + b"b" * 300_000
