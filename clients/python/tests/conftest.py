import os
import tempfile
from pathlib import Path

import pytest
from servers import TOKEN, FakeNode, Node, Process, wait_until

import apus

# Requests to the loopback interface must not pass through a proxy.
os.environ["no_proxy"] = "127.0.0.1"
# The developer's own settings must not become the defaults of clients and workers.
for variable in ("APUS_NODE", "APUS_ACCESS_TOKEN", "APUS_ACCESS_TOKEN_FILE", "APUS_CA_FILE"):
    os.environ.pop(variable, None)


@pytest.fixture(scope="session")
def folder():
    with tempfile.TemporaryDirectory(prefix="apus-python-") as path:
        yield Path(path)


@pytest.fixture(scope="session")
def services(folder):
    with Process("mock-services", folder / "services") as process:
        process.wait_until_listening()
        yield process


@pytest.fixture(scope="session")
def node(folder, services):
    with Node("example-node", folder / "single", services) as node:
        node.wait_until_listening()
        yield node


@pytest.fixture(scope="session")
def showroom(folder, services):
    with Node("steered-shop", folder / "showroom", services, RELEASE="showroom") as node:
        node.wait_until_listening()
        yield node


@pytest.fixture
def client(node):
    with apus.Client(node.url, token=TOKEN, timeout=120) as client:
        yield client


@pytest.fixture
def shop(showroom):
    with apus.Client(showroom.url, token=TOKEN, timeout=120) as client:
        yield client


@pytest.fixture
def fake():
    with FakeNode() as server:
        yield server


@pytest.fixture(scope="module")
def cluster(folder, services):
    # Each module gets a new cluster, because its tests kill nodes.
    folder = Path(tempfile.mkdtemp(dir=folder))
    with (
        Node("example-node", folder / "member-1", services, is_member=True) as first,
        Node("example-node", folder / "member-2", services, is_member=True) as second,
        Node("example-node", folder / "member-3", services, is_member=True) as third,
    ):
        nodes = [first, second, third]
        for node in nodes:
            node.wait_until_listening()
        first.post("/cluster/init", {"partitions": 4, "nodes": 3})
        token = first.post("/cluster/tokens", {"uses": 2})["token"]
        for node in nodes[1:]:
            node.post("/cluster/join", {"seed": first.address, "token": token})

        def is_settled():
            status, members = first.get("/cluster"), first.get("/cluster/nodes").get("nodes", [])
            owners = {entry[3] for entry in first.get("/cluster/map").get("entries", [])}
            return (
                [member.get("consensus") for member in members] == ["voter"] * 3
                and status.get("partitionsAtRisk") == 0
                and owners == {1, 2, 3}
            )

        wait_until(is_settled)
        yield nodes
