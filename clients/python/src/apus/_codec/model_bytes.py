"""The encodings of a model's `bytes`.

Pydantic's own settings cannot supply the default: they apply to one class and not to the models inside it,
and they also encode the result of a serializer that has already produced base64.
"""

import base64
from collections import deque
from collections.abc import Callable
from typing import Annotated, Any, TypeAlias

from .scalars import base64_text

# The metadata of a core schema node that overrides the model's encoding.
ENCODING_KEY: str = "apus_encoding"


def _from_base64(text: str, alphabet: bytes | None = None) -> bytes:
    try:
        return base64.b64decode(text, alphabet, validate=True)
    except ValueError:
        raise ValueError("expected base64; for a String in Swift, use apus.Utf8Bytes or str") from None


# The keys are Pydantic's names, and `None` for the default, which is the form of Swift's `Data`.
ENCODERS: dict[str | None, Callable[[bytes], str]] = {
    None: base64_text,
    "base64": base64_text,
    "hex": bytes.hex,
    "utf8": bytes.decode,
}
DECODERS: dict[str | None, Callable[[str], bytes]] = {
    None: _from_base64,
    "base64": lambda text: _from_base64(text + "=" * (-len(text) % 4), b"-_"),
    "hex": bytes.fromhex,
    "utf8": str.encode,
}


class _Utf8:
    def __get_pydantic_core_schema__(self, source: Any, handler: Any) -> Any:
        serializer = {"type": "function-plain", "function": bytes.decode, "when_used": "json"}
        return handler(source) | {"metadata": {ENCODING_KEY: "utf8"}, "serialization": serializer}


# The type for a field of a Pydantic model that is `bytes` in Python and a `String` in Swift.
Utf8Bytes: TypeAlias = Annotated[bytes, _Utf8()]


def bytes_in(value: object, depth: int = 6) -> list[bytes]:
    """Lists the bytes in collections and attributes. The depth is limited, because objects can be cyclic."""
    if isinstance(value, bytes):
        return [value]
    if depth == 0 or callable(value):
        return []
    if not isinstance(value, list | tuple | set | frozenset | deque):
        value = list((value if isinstance(value, dict) else getattr(value, "__dict__", {})).values())
    return [each for item in value for each in bytes_in(item, depth - 1)]
