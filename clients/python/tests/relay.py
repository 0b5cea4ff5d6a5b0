"""A proxy for HTTP and WebSockets that can be slow or silent, or replace its node with a fixed response."""

import select
import socket
import threading
import time
from contextlib import suppress
from socketserver import BaseRequestHandler, ThreadingTCPServer


class Relay(ThreadingTCPServer):
    daemon_threads: bool = True

    def __init__(self, node_address: str) -> None:
        super().__init__(("127.0.0.1", 0), _Connection)
        self.url: str = f"http://127.0.0.1:{self.server_address[1]}"
        self.node_port: int = int(node_address.rpartition(":")[2])
        # While this is set, open connections close, and each new one receives this status and body.
        self.outage: tuple[int, bytes] | None = None
        # A request that contains one of these keys receives its status and body.
        self.rules: dict[bytes, tuple[int, bytes]] = {}
        self.rejections: int = 0
        # The forwarded bytes of each connection.
        self.uploads: list[bytearray] = []
        self.downloads: list[bytearray] = []
        self.bytes_per_second: float | None = None
        self.connections: list[socket.socket] = []
        # These connections stay open, and lose all data.
        self.silenced: set[socket.socket] = set()
        self.silenced_requests: int = 0
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def __exit__(self, *exception: object) -> None:
        self.shutdown()
        self.server_close()


class _Connection(BaseRequestHandler):
    server: Relay

    def handle(self) -> None:
        self.server.connections.append(self.request)
        with suppress(OSError):
            if outage := self.server.outage:
                self.request.recv(1 << 16)
                self._reject(*outage)
                return
            with socket.create_connection(("127.0.0.1", self.server.node_port)) as node:
                self._forward(node)

    def _forward(self, node: socket.socket) -> None:
        uploaded = bytearray()
        downloaded = bytearray()
        self.server.uploads.append(uploaded)
        self.server.downloads.append(downloaded)
        while not self.server.outage:
            for source in select.select([node, self.request], [], [], 0.05)[0]:
                rate = self.server.bytes_per_second
                data = source.recv(1 << 10 if rate else 1 << 16)
                if not data or self.server.outage:
                    return
                if self.request in self.server.silenced:
                    self.server.silenced_requests += data.startswith(b"POST")
                    continue
                if rate:
                    time.sleep(len(data) / rate)
                for text, response in self.server.rules.items():
                    if text in data:
                        self._reject(*response)
                        return
                (downloaded if source is node else uploaded).extend(data)
                (self.request if source is node else node).sendall(data)

    def _reject(self, status: int, body: bytes) -> None:
        head = f"HTTP/1.1 {status} Proxy\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n"
        self.request.sendall(head.encode() + body)
        self.server.rejections += 1
