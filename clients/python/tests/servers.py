"""Real nodes, and scripted servers for the faults that a real node does not produce on demand."""

import json
import os
import random
import socket
import ssl
import subprocess
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx

TOKEN = "python-tests-operator-token-0123456789"


def wait_until(condition, seconds=180):
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {condition}"
        time.sleep(0.1)
    return result


def free_address():
    """Returns a port below the ephemeral range, so that no outgoing connection takes it."""
    while True:
        with (
            suppress(OSError),
            socket.create_server(("127.0.0.1", random.randrange(12_000, 20_000))) as probe,
        ):
            return f"127.0.0.1:{probe.getsockname()[1]}"


class Process:
    def __init__(self, program, directory, *arguments, **environment):
        self.address = free_address()
        self.url = f"http://{self.address}"
        self.log = directory.with_suffix(".log")
        inherited = {
            name: value for name, value in os.environ.items() if not name.startswith(("APUS_", "CHAT_"))
        }
        command = [Path(os.environ["APUS_PROGRAMS"], program), "--listen", self.address, *arguments]
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=inherited | environment)
        self.http = httpx.Client(
            base_url=self.url, headers={"Authorization": f"Bearer {TOKEN}"}, timeout=120, verify=False
        )

    def __enter__(self):
        return self

    def __exit__(self, *exception):
        self.kill()
        self.http.close()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def wait_until_listening(self):
        wait_until(lambda: "listening on" in self.log.read_text() or self.process.poll() is not None)
        assert self.process.poll() is None, self.log.read_text()

    def get(self, path):
        return self.http.get(path).json()

    def post(self, path, body):
        response = self.http.post(path, json=body)
        assert response.is_success, response.text
        return response.json()


class Node(Process):
    def __init__(self, program, directory, services, *arguments, is_member=False, **environment):
        mesh = ["--mesh", free_address()] if is_member else []
        environment |= {"APUS_OPERATOR_TOKEN": TOKEN, "APUS_OUTSIDE_URL": services.url}
        super().__init__(program, directory, "--data", directory, *mesh, *arguments, **environment)


def json_reply(document, status=200):
    return status, "application/json", json.dumps(document).encode()


def error_reply(name, status):
    group, code = name.split(".")
    return json_reply({"error": {"group": group, "code": code, "message": "scripted"}}, status)


def event_reply(text):
    return 200, "text/event-stream", text.encode()


class FakeNode(ThreadingHTTPServer):
    """Responds with `replies` in order. A reply can be a function; `None` closes the connection."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), FakeHandler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.replies = []
        self.map = error_reply("cluster.alone", 409)
        self.health = None
        self.requests = []
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def __exit__(self, *exception):
        self.shutdown()
        self.server_close()

    def headers(self, name):
        return [request.headers[name] for request in self.requests]


class FakeHandler(BaseHTTPRequestHandler):
    def respond(self):
        self.body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        if self.path == "/cluster/map":
            reply = self.server.map
        elif self.path == "/healthz" and self.server.health:
            reply = self.server.health
        else:
            self.server.requests.append(self)
            reply = self.server.replies.pop(0) if self.server.replies else None
        if callable(reply):
            reply = reply(self)
        if reply:
            status, content_type, body = reply
            with suppress(OSError):
                self.send_response(status)
                self.send_header("Content-Type", content_type)
                self.end_headers()
                self.wfile.write(body)

    do_GET = do_POST = do_PUT = respond

    def log_message(self, *arguments):
        pass
