"""Converts between whole text messages and the bytes of a WebSocket, with `wsproto` and without I/O."""

from wsproto import ConnectionType, WSConnection, events
from wsproto.utilities import ProtocolError

from ._outgoing import Node

SUBPROTOCOL: str = "apus.v1.json"
MESSAGE_CHARACTERS_MAX: int = 2 << 20


class WebSocket:
    """Sends `greeting` after the handshake. The caller sends the result of `take_output` after each event."""

    def __init__(self, node: Node, greeting: str) -> None:
        self._greeting: str = greeting
        self._connection: WSConnection = WSConnection(ConnectionType.CLIENT)
        self._fragments: str = ""
        handshake = events.Request(
            host=node.host_header.decode(),
            target=node.path_prefix.decode() + "/connect",
            extra_headers=[(b"User-Agent", b"apus-client (Python)")],
            subprotocols=[SUBPROTOCOL],
        )
        self._output: list[bytes] = [self._connection.send(handshake)]

    def send(self, message: str) -> None:
        self._output.append(self._connection.send(events.TextMessage(message)))

    def take_output(self) -> bytes:
        output = b"".join(self._output)
        self._output.clear()
        return output

    def receive(self, data: bytes) -> list[str]:
        """Returns the completed messages. Raises `ValueError` if the connection cannot continue."""
        try:
            self._connection.receive_data(data)
            messages = [self._handle(event) for event in self._connection.events()]
        except ProtocolError as error:
            raise ValueError(f"the WebSocket has failed: {error}") from error
        return [message for message in messages if message is not None]

    def _handle(self, event: events.Event) -> str | None:
        match event:
            case events.TextMessage():
                return self._add_fragment(event)
            case events.AcceptConnection():
                self.send(self._greeting)
            case events.Ping():
                self._output.append(self._connection.send(event.response()))
            case events.Pong():
                pass
            case events.RejectConnection():
                raise ValueError(f"the server rejected the WebSocket with status {event.status_code}")
            case _:
                raise ValueError("the server has closed the WebSocket, or sent an unsupported frame")
        return None

    def _add_fragment(self, fragment: events.TextMessage) -> str | None:
        message = self._fragments + fragment.data
        if len(message) > MESSAGE_CHARACTERS_MAX:
            raise ValueError("the server sent an oversized frame")
        self._fragments = "" if fragment.message_finished else message
        return message if fragment.message_finished else None
