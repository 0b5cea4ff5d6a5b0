"""Actor addresses and their form in URLs."""

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Self
from urllib.parse import quote


def path_segment(text: str) -> str:
    """Escapes text for a path. Dots are escaped too, because clients and proxies remove `.` and `..`."""
    return quote(text, safe="").replace(".", "%2E")


@dataclass(frozen=True)
class Address:
    kind: str
    key: tuple[str, ...]

    @classmethod
    def of(cls, kind: str, key: str | Sequence[str]) -> Self:
        """Validates a kind and a key. A string is a key with one part, even if it contains `/` or `,`."""
        if not re.fullmatch(r"[A-Za-z0-9_-]{1,64}", kind):
            raise ValueError(f"{kind!r} is not a valid kind; use 1 to 64 letters, digits, - or _")
        parts = (key,) if isinstance(key, str) else key
        if not isinstance(parts, Sequence) or not all(isinstance(part, str) for part in parts):
            raise TypeError(f"the key of {kind} must be a string or a sequence of strings, not {key!r}")
        if not 1 <= len(parts) <= 8:
            raise ValueError(f"the key of {kind} has {len(parts)} parts; expected 1 to 8")
        if any(len(part.encode()) > 128 for part in parts):
            raise ValueError(f"a part of the key of {kind} exceeds the limit of 128 bytes")
        return cls(kind, tuple(parts))

    @cached_property
    def members(self) -> str:
        """The JSON members that name the actor in a WebSocket frame."""
        return json.dumps({"kind": self.kind, "key": self.key})[1:-1]

    @property
    def path(self) -> str:
        return f"/v2/actors/{self.kind}/{','.join(map(path_segment, self.key))}"
