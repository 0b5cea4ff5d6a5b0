"""Converts between Python values and the JSON of Swift's `Codable`, as docs/clients/values.md specifies."""

import base64
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, TypeVar, cast

from .._errors import unexpected_response
from .checks import check_type, checked
from .model_bytes import Utf8Bytes
from .reading import is_reading_checkpoint, read
from .scalars import parse
from .writing import encode, encode_checkpoint

__all__ = [
    "Result",
    "Utf8Bytes",
    "check_type",
    "checked",
    "decode",
    "decode_checkpoint",
    "decode_input",
    "encode",
    "encode_checkpoint",
    "encode_with_bytes",
    "parse",
]

# The type of a result. It is `Any` if the caller passes no `returns`.
if TYPE_CHECKING:
    import typing_extensions

    Result = typing_extensions.TypeVar("Result", default=Any)
else:
    Result = TypeVar("Result")


def encode_with_bytes(members: Mapping[str, object]) -> bytes:
    """Encodes a blob request. Its base64 content needs no escapes, so it bypasses the JSON encoder."""
    content = members.get("bytes")
    if not isinstance(content, bytes | bytearray):
        return encode(members)
    others = encode({name: value for name, value in members.items() if name != "bytes"})
    return b'%s,"bytes":"%s"}' % (others[:-1], base64.b64encode(content))


def decode(value: Any, returns: type[Result] | None) -> Result:
    try:
        return cast(Result, read(value, returns or Any, "the result"))
    except (TypeError, ValueError) as error:
        raise unexpected_response(f"the request succeeded, but {error}") from error


def decode_input(value: Any, target: Any) -> Any:
    """Converts a job's input. Raises `TypeError` or `ValueError` if it does not match the type."""
    return read(value, target, "the input")


def decode_checkpoint(value: Any, target: type[Result]) -> Result | None:
    token = is_reading_checkpoint.set(True)
    try:
        return None if value is None else cast(Result, read(value, target, "the checkpoint"))
    finally:
        is_reading_checkpoint.reset(token)
