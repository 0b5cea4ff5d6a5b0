"""One HTTP request, as the session passes it to a transport.

Creating an `httpx.Request` would take a third of a worker's CPU time, so only `httpx` itself receives one.
"""

import math
import re
from dataclasses import dataclass
from functools import lru_cache

import httpx

# `httpx` neither escapes nor normalizes such a path.
_PLAIN_PATH: re.Pattern[str] = re.compile(r"/[A-Za-z0-9%,/_~-]{0,4096}")
_METHODS_WITH_BODY: tuple[str, ...] = ("POST", "PUT", "PATCH")


@dataclass(frozen=True)
class Node:
    """The parsed URL of a node or a proxy."""

    url: httpx.URL
    origin: bytes
    host_header: bytes
    path_prefix: bytes


@lru_cache(maxsize=1024)
def parse_node(text: str) -> Node:
    url = httpx.URL(text)
    return Node(url, url.raw_scheme + b"://" + url.netloc, url.netloc, url.raw_path.rstrip(b"/"))


@dataclass(frozen=True)
class Outgoing:
    method: str
    node_url: str
    path: str
    # The names are in title case.
    headers: dict[bytes, bytes]
    body: bytes | None
    # The longest time without progress.
    seconds: float
    # The monotonic time at which the request ends despite progress.
    deadline: float = math.inf
    # Whether the caller reads the body while it arrives.
    is_stream: bool = False

    @property
    def node(self) -> Node:
        return parse_node(self.node_url)

    def for_httpx(self, timeout: httpx.Timeout) -> httpx.Request:
        url = self.node_url + self.path
        extensions = {"timeout": timeout.as_dict()}
        return httpx.Request(self.method, url, headers=self.headers, content=self.body, extensions=extensions)

    def encoded(self) -> bytes:
        """Returns the same HTTP/1.1 message that `httpx` would send."""
        headers = {b"Host": self.node.host_header} | self.headers
        if self.body or self.method in _METHODS_WITH_BODY:
            headers[b"Content-Length"] = b"%d" % len(self.body or b"")
        lines = [b"%s %s HTTP/1.1" % (self.method.encode(), self._target())]
        lines += [b"%s: %s" % header for header in headers.items()]
        return b"\r\n".join([*lines, b"", self.body or b""])

    def _target(self) -> bytes:
        if _PLAIN_PATH.fullmatch(self.path):
            return self.node.path_prefix + self.path.encode()
        return httpx.URL(self.node_url + self.path).raw_path
