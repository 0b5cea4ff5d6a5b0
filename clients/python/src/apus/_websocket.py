"""Converts between whole text messages and the bytes of a WebSocket, with `websockets` and without I/O."""

import logging

from websockets.client import ClientProtocol
from websockets.frames import Frame, Opcode
from websockets.typing import Subprotocol
from websockets.uri import WebSocketURI

from ._outgoing import Node
from ._proxies import port_of

SUBPROTOCOL: Subprotocol = Subprotocol("apus.v1.json")
MESSAGE_BYTES_MAX: int = 2 << 20
# The library's own logger would print the greeting, which contains the token, at the debug level.
_SILENT: logging.Logger = logging.Logger("apus.websocket", logging.CRITICAL)


class WebSocket:
    """Sends `greeting` after the handshake. The caller sends the result of `take_output` after each event."""

    def __init__(self, node: Node, greeting: str) -> None:
        self._greeting: str = greeting
        self._fragments: list[bytes | bytearray | memoryview] = []
        path = node.path_prefix.decode() + "/connect"
        uri = WebSocketURI(
            node.url.scheme == "https", node.url.raw_host.decode(), port_of(node.url), path, ""
        )
        self._protocol: ClientProtocol = ClientProtocol(
            uri, subprotocols=[SUBPROTOCOL], max_size=MESSAGE_BYTES_MAX, logger=_SILENT
        )
        handshake = self._protocol.connect()
        handshake.headers["User-Agent"] = "apus-client (Python)"
        self._protocol.send_request(handshake)

    def send(self, message: str) -> None:
        self._protocol.send_text(message.encode())

    def take_output(self) -> bytes:
        return b"".join(self._protocol.data_to_send())

    def receive(self, data: bytes) -> list[str]:
        """Returns the completed messages. Raises `ValueError` if the connection cannot continue."""
        self._protocol.receive_data(data)
        if error := self._protocol.handshake_exc or self._protocol.parser_exc:
            raise ValueError(f"the WebSocket has failed: {error}") from error
        if self._protocol.close_rcvd:
            raise ValueError("the server has closed the WebSocket")
        messages: list[str] = []
        for event in self._protocol.events_received():
            if not isinstance(event, Frame):
                self.send(self._greeting)
            elif event.opcode is Opcode.BINARY:
                raise ValueError("the server sent a binary frame")
            elif event.opcode in (Opcode.TEXT, Opcode.CONT):
                self._fragments.append(event.data)
                if event.fin:
                    messages.append(b"".join(self._fragments).decode())
                    self._fragments.clear()
        return messages
