"""Chooses the node for each request. Nothing in this module performs I/O or reads a clock."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Self
from urllib.parse import urlsplit

from ._address import Address
from ._siphash import siphash

MAP_REFRESH_SECONDS: float = 10
FAILED_NODE_SECONDS: float = 5
# An advertised address is often permanently unreachable from the client's network. The pause between attempts
# to verify it doubles up to this limit.
LONGEST_VERIFICATION_PAUSE_SECONDS: float = 300


def node_url(text: str) -> str:
    """Normalizes `HOST:PORT`, `http://HOST:PORT` or `https://HOST/PREFIX`."""
    text = text.strip()
    try:
        url = urlsplit(text if "://" in text else f"http://{text}")
        is_valid = url.scheme in ("http", "https") and url.hostname and url.port != 0
    except ValueError:
        is_valid = False
    if not is_valid or url.query or url.fragment or "@" in url.netloc or " " in text:
        may_have_secret: bool = "@" in text or "?" in text
        shown: str = "a URL with credentials or a query" if may_have_secret else repr(text)
        raise ValueError(f"{shown} is not a valid node URL; expected https://HOST or http://HOST:PORT")
    return url.geturl().rstrip("/")


@lru_cache(maxsize=4096)
def _hash(address: Address, seed: tuple[int, int]) -> int:
    """SipHash is slow in Python, and each job sends at least two requests to its actor."""
    parts = [text.encode() for text in (address.kind, *address.key)]
    message = b"".join(len(part).to_bytes(2, "little") + part for part in parts)
    return siphash(message, seed)


@dataclass(frozen=True)
class PartitionMap:
    """The response of `GET /cluster/map`."""

    cluster: str
    version: int
    partitions: int
    seed: tuple[int, int]
    urls: dict[int, str]
    owners: dict[int, int]

    @classmethod
    def parse(cls, document: Any) -> Self:
        """Raises `LookupError`, `TypeError` or `ValueError` if the document is not a map."""
        return cls(
            cluster=document["cluster"],
            version=int(document["version"]),
            partitions=int(document["partitions"]),
            seed=(int(document["seed"][0], 16), int(document["seed"][1], 16)),
            urls={node: node_url(address) for node, address, *_ in document["nodes"] if address},
            owners={entry[0]: entry[3] for entry in document["entries"]},
        )

    def partition(self, address: Address) -> int:
        return _hash(address, self.seed) * self.partitions >> 64

    def owner_url(self, address: Address) -> str | None:
        return self.urls.get(self.owners.get(self.partition(address), 0))


class Router:
    """Prefers an actor's owner, and otherwise any node that has not failed recently.

    Every node forwards requests to the owner, so an outdated map costs only time. For the same reason,
    threads can share a router without a lock: each update is a single assignment.
    """

    def __init__(self, nodes: str | Sequence[str], *, follows_map: bool) -> None:
        self.seeds: list[str] = [
            node_url(text) for text in (nodes.split(",") if isinstance(nodes, str) else nodes)
        ]
        if not self.seeds:
            raise ValueError("specify at least one node: https://HOST or http://HOST:PORT")
        self.map: PartitionMap | None = None
        self._follows_map: bool = follows_map
        self._refresh_at: float = -math.inf
        self._avoid_until: dict[str, float] = {}
        self._verified: set[str] = set()
        self._verification_pauses: dict[str, float] = {}
        # A client that was given only TLS addresses must never send its token in plain text.
        self._scheme: str = "https:" if all(url.startswith("https:") for url in self.seeds) else "http"

    @property
    def has_choice(self) -> bool:
        """Whether another node is known, so that leaving a silent node early is useful."""
        return len(self.seeds) > 1 or (self.map is not None and len(self.map.urls) > 1)

    def choose(self, address: Address | None, now: float) -> str:
        """Returns the first preferred node that is not avoided, or else the one whose pause ends first."""
        known = self.map
        owner = known.owner_url(address) if known and address else None
        candidates = [owner, *self.seeds, *(known.urls.values() if known else ())]
        return min(
            (url for url in candidates if url and url.startswith(self._scheme)),
            key=lambda url: max(self._avoid_until.get(url, now), now),
        )

    def is_trusted(self, url: str) -> bool:
        """An advertised address can lead to another cluster, so it is trusted only after its map was read."""
        return url in self.seeds or url in self._verified

    def begin_refresh(self, now: float) -> bool:
        """Returns whether the map is due, and if so postpones the next refresh."""
        if not self._follows_map or now < self._refresh_at:
            return False
        self._refresh_at = now + MAP_REFRESH_SECONDS
        return True

    def map_received(self, url: str, received: PartitionMap | None, now: float) -> None:
        """Records a node's response to a map request. `received` is `None` if there was no valid map."""
        known = self.map
        if received and (known is None or known.cluster == received.cluster):
            self._verified.add(url)
            self._verification_pauses.pop(url, None)
            if known is None or received.version >= known.version:
                self.map = received
        elif url not in self.seeds:
            self._verified.discard(url)
            pause = self._verification_pauses.get(url, FAILED_NODE_SECONDS)
            self._verification_pauses[url] = min(2 * pause, LONGEST_VERIFICATION_PAUSE_SECONDS)
            self._avoid_until[url] = now + pause
        elif received:
            # The configured address now leads to another cluster, for example after a restore.
            self._verified = set()
            self.map = received

    def node_failed(self, url: str, now: float, retry_at: float = -math.inf) -> None:
        self._avoid_until[url] = max(now + FAILED_NODE_SECONDS, retry_at)
        self._verified.discard(url)
        self._refresh_at = min(self._refresh_at, now + 1)
