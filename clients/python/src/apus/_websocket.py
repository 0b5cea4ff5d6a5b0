"""The client's side of the WebSocket protocol (RFC 6455), without I/O and without extensions."""

import base64
import hashlib
import os
from enum import IntEnum

from ._outgoing import Outgoing

SUBPROTOCOL: bytes = b"apus.v1.json"
HEAD_BYTES_MAX: int = 64 << 10
MESSAGE_BYTES_MAX: int = 2 << 20
_ACCEPT_SUFFIX: bytes = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
_FINAL: int = 0x80
_MASKED: int = 0x80
# These values of the length field announce a longer field with so many bytes.
_LENGTH_BYTES: dict[int, int] = {126: 2, 127: 8}


class Opcode(IntEnum):
    CONTINUATION = 0
    TEXT = 1
    PING = 9
    PONG = 10


class WebSocket:
    """Converts between messages and bytes. The caller sends the result of `take_output` after each event."""

    def __init__(self, node_url: str) -> None:
        key = base64.b64encode(os.urandom(16))
        digest = hashlib.sha1(key + _ACCEPT_SUFFIX, usedforsecurity=False).digest()
        headers = {
            b"User-Agent": b"apus-client (Python)",
            b"Connection": b"Upgrade",
            b"Upgrade": b"websocket",
            b"Sec-WebSocket-Version": b"13",
            b"Sec-WebSocket-Key": key,
            b"Sec-WebSocket-Protocol": SUBPROTOCOL,
        }
        self.handshake: Outgoing = Outgoing("GET", node_url, "/connect", headers, None, seconds=0)
        self._expected_accept: bytes = base64.b64encode(digest)
        self._is_upgraded: bool = False
        self._input: bytearray = bytearray()
        self._fragments: bytes = b""
        self._output: list[bytes] = []

    def send(self, payload: bytes, opcode: Opcode = Opcode.TEXT) -> None:
        size = len(payload)
        if size < 126:
            head = bytes((_FINAL | opcode, _MASKED | size))
        else:
            marker = 126 if size < 1 << 16 else 127
            head = bytes((_FINAL | opcode, _MASKED | marker)) + size.to_bytes(_LENGTH_BYTES[marker])
        mask = os.urandom(4)
        masked = int.from_bytes(payload) ^ int.from_bytes((mask * (size // 4 + 1))[:size])
        self._output.append(head + mask + masked.to_bytes(size))

    def take_output(self) -> bytes:
        """Returns the unsent frames, once the server has accepted the handshake."""
        if not self._is_upgraded:
            return b""
        output = b"".join(self._output)
        self._output.clear()
        return output

    def receive(self, data: bytes) -> list[bytes]:
        """Returns the completed messages. Raises `ValueError` if the connection cannot continue."""
        self._input += data
        if not self._is_upgraded:
            self._read_handshake()
        messages: list[bytes] = []
        while self._is_upgraded and (frame := self._take_frame()):
            first_byte, payload = frame
            opcode = first_byte & ~_FINAL
            if opcode in (Opcode.TEXT, Opcode.CONTINUATION):
                self._fragments += payload
                if first_byte & _FINAL:
                    messages.append(self._fragments)
                    self._fragments = b""
            elif opcode == Opcode.PING:
                self.send(payload, Opcode.PONG)
            elif opcode != Opcode.PONG:
                raise ValueError("the server has closed the WebSocket, or sent an unsupported frame")
        return messages

    def _read_handshake(self) -> None:
        head, separator, rest = bytes(self._input).partition(b"\r\n\r\n")
        if len(head) > HEAD_BYTES_MAX:
            raise ValueError("the response to the WebSocket handshake is too large")
        if not separator:
            return
        status, *lines = head.split(b"\r\n")
        headers = {name.lower(): value.strip() for name, _, value in (line.partition(b":") for line in lines)}
        if status.split()[1:2] != [b"101"] or headers.get(b"sec-websocket-accept") != self._expected_accept:
            raise ValueError(f"the server did not accept the WebSocket: {status[:100]!r}")
        self._is_upgraded = True
        self._input = bytearray(rest)

    def _take_frame(self) -> tuple[int, bytes] | None:
        """Returns the first byte and the payload of the next frame, or `None` if it is incomplete."""
        data = self._input
        if len(data) < 2:
            return None
        start = 2 + _LENGTH_BYTES.get(data[1], 0)
        if len(data) < start:
            return None
        size = data[1] if start == 2 else int.from_bytes(data[2:start])
        if data[1] & _MASKED or len(self._fragments) + size > MESSAGE_BYTES_MAX:
            raise ValueError("the server sent a masked or oversized frame")
        if len(data) < start + size:
            return None
        frame = (data[0], bytes(data[start : start + size]))
        del data[: start + size]
        return frame
