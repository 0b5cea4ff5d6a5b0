"""The parts that need no server: routing, addresses and JSON."""

import json
import re
from dataclasses import dataclass, field
from datetime import UTC, datetime
from enum import Enum
from pathlib import Path
from typing import Literal
from uuid import UUID

import pydantic
import pytest

import apus
from apus._address import Address
from apus._codec import decode, encode
from apus._errors import _BACKOFF_ERRORS, _CLASSES, _FAILOVER_ERRORS
from apus._routing import PartitionMap, Router, node_url

ROOT = Path(__file__).parents[3]


def documented_map():
    page = (ROOT / "docs/reference/protocol.md").read_text()
    return PartitionMap.parse(json.loads(re.search(r"```vectors map\n(.*)\n", page)[1]))


def test_blob_as_plain_json_is_explained():
    blobs = apus.Client("http://127.0.0.1:22499").actor("files", "a").blobs
    for operation in (blobs.read, blobs.read_parts, blobs.delete):
        with pytest.raises(TypeError, match=r"returns=apus\.Blob"):
            operation({"id": "a" * 32, "kind": "files", "key": ["a"], "size": 1})


def test_partitions_match_the_shared_vectors():
    vectors = json.loads((ROOT / "clients/routing-vectors.json").read_text())
    document = vectors | {"cluster": "c", "version": 1, "nodes": [], "entries": []}
    assert vectors["actors"]
    for actor in vectors["actors"]:
        address = Address.of(actor["kind"], actor["key"])
        assert PartitionMap.parse(document).partition(address) == actor["partition"]
        assert PartitionMap.parse(document | {"partitions": 1}).partition(address) == 0


def test_the_documented_map_is_readable():
    known = documented_map()
    assert known.urls == {1: "http://10.0.0.1:7420", 2: "http://[fd00::2]:7420"}
    assert known.owners == {0: 1, 1: 2, 3: 0}


def test_a_tls_client_never_chooses_a_plain_address():
    router = Router("https://proxy.example", follows_map=True)
    router.map_received("https://proxy.example", documented_map(), now=0)
    router.node_failed("https://proxy.example", now=0)
    assert {router.choose(Address.of("a", str(key)), now=1) for key in range(50)} == {"https://proxy.example"}


def test_a_node_that_could_not_be_verified_is_tried_again_with_growing_pauses():
    router, address = Router("seed:1", follows_map=True), Address.of("a", "a")
    router.map_received("http://seed:1", PartitionMap("c", 1, 1, (0, 0), {1: "http://owner"}, {0: 1}), now=0)
    attempts = []
    for now in range(40):
        if router.choose(address, now) == "http://owner":
            attempts.append(now)
            router.map_received("http://owner", None, now)
    assert attempts == [0, 5, 15, 35]


def test_every_error_code_that_the_client_knows_is_documented():
    page = (ROOT / "docs/reference/errors.md").read_text()
    assert [
        code for code in [*_CLASSES, *_FAILOVER_ERRORS, *_BACKOFF_ERRORS] if f"`{code}`" not in page
    ] == []


@pytest.mark.parametrize(
    "text", ["", "ftp://a", "a:port", "http://u:p@a", "a?b", "a b", "http://[", "a:99999"]
)
def test_invalid_node_urls_are_rejected(text):
    with pytest.raises(ValueError, match="not a valid node URL"):
        node_url(text)


@pytest.mark.parametrize("text", ["http://u:secret@a", "http://:secret@a", "u:x/secret@a", "a?key=secret"])
def test_rejected_node_url_does_not_reveal_its_secret(text):
    with pytest.raises(ValueError, match="not a valid node URL") as rejection:
        node_url(text)
    assert "secret" not in str(rejection.value)


@pytest.mark.parametrize(
    ("kind", "key"), [("a b", "k"), ("a", []), ("a", ["k"] * 9), ("a", "é" * 65), ("a", 7)]
)
def test_invalid_addresses_are_rejected(kind, key):
    with pytest.raises((TypeError, ValueError), match=r"kind|key"):
        Address.of(kind, key)


class Size(Enum):
    LARGE = "large"


class Attachment(pydantic.BaseModel):
    file: apus.Blob


@dataclass
class Parcel:
    id: UUID
    sizes: list[Size]
    sent_at: datetime = field(metadata={"json": "sentAt"})
    label: bytes
    weights: dict[int, float]
    mode: Literal["air", "sea"]
    attachment: Attachment
    inner: "Parcel | None"


def test_values_round_trip_in_the_form_that_swift_uses():
    blob = {"id": "0", "kind": "k", "key": ["a"], "size": 1, "contentType": "a/b", "name": None}
    document = {
        "id": "00000000-0000-0000-0000-00000000000a",
        "sizes": ["large"],
        "sentAt": "2026-07-01T09:00:00Z",
        "label": "/wA=",
        "weights": {"1": 2},
        "mode": "air",
        "attachment": {"file": blob},
    }
    parcel = decode(document | {"unknown": 1}, Parcel)
    attachment = Attachment.model_validate({"file": blob})
    sent_at = datetime(2026, 7, 1, 9, tzinfo=UTC)
    assert parcel == Parcel(UUID(int=10), [Size.LARGE], sent_at, b"\xff\0", {1: 2.0}, "air", attachment, None)
    assert json.loads(encode(parcel)) == document | {"sentAt": "2026-07-01T09:00:00+00:00", "inner": None}
    assert decode(document | {"inner": document}, Parcel).inner == parcel


@pytest.mark.parametrize(
    ("value", "target", "problem"),
    [({}, Parcel, "no member 'id'"), ([1, True], list[int], r"\[1\] is True"), (None, str, "None, not str")],
)
def test_a_mismatch_names_its_place(value, target, problem):
    with pytest.raises(apus.UnexpectedResponseError, match=problem):
        decode(value, target)


@pytest.mark.parametrize("value", [float("nan"), datetime(2026, 1, 1), object(), "\ud800"])
def test_values_without_an_exact_json_form_are_rejected(value):
    with pytest.raises((TypeError, ValueError)):
        encode(value)


@pytest.mark.parametrize("name", ["Client", "Actor", "Blobs", "Stream"])
def test_both_interfaces_have_the_same_methods(name):
    def methods(name):
        return {method for method in dir(getattr(apus, name)) if not method.startswith("_")}

    assert methods(name) == methods(f"Async{name}")
