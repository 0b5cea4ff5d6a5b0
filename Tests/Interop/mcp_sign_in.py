"""Signs in to a node with the official MCP client, which must discover the identity provider by itself.

usage: mcp_sign_in.py URL

Starts an OpenID provider on loopback and prints its issuer. When standard input closes, signs in as `ann` and
calls tools. The node must trust that issuer, and serve the kinds of MCPServerTests.swift.
"""

import asyncio
import json
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, urlencode, urlsplit

import httpx2
import jwt
from cryptography.hazmat.primitives.asymmetric import ec
from jwt.algorithms import ECAlgorithm
from mcp import Client
from mcp.client.oauth import BrowserAuth
from mcp.client.streamable_http import streamable_http_client

KEY: ec.EllipticCurvePrivateKey = ec.generate_private_key(ec.SECP256R1())


class Provider(BaseHTTPRequestHandler):
    """Accepts every client, and issues tokens whose audience is the requested resource."""

    @property
    def issuer(self) -> str:
        return f"http://{self.headers['Host']}"

    def log_message(self, format: str, *arguments: Any) -> None:
        pass

    def reply(self, status: int, document: dict[str, Any], location: str | None = None) -> None:
        body = json.dumps(document).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        if location:
            self.send_header("Location", location)
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        if url.path == "/.well-known/openid-configuration":
            configuration = {
                "issuer": self.issuer,
                "jwks_uri": f"{self.issuer}/keys",
                "authorization_endpoint": f"{self.issuer}/authorize",
                "token_endpoint": f"{self.issuer}/token",
                "registration_endpoint": f"{self.issuer}/register",
                "response_types_supported": ["code"],
                "code_challenge_methods_supported": ["S256"],
                "token_endpoint_auth_methods_supported": ["none"],
            }
            self.reply(200, configuration)
        elif url.path == "/keys":
            self.reply(200, {"keys": [{**ECAlgorithm.to_jwk(KEY.public_key(), as_dict=True), "kid": "1"}]})
        elif url.path == "/authorize":
            query = dict(parse_qsl(url.query))
            result = urlencode({"code": "granted", "state": query["state"], "iss": self.issuer})
            self.reply(302, {}, f"{query['redirect_uri']}?{result}")
        else:
            self.reply(404, {})

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if self.path == "/register":
            self.reply(201, {**json.loads(body), "client_id": "client"})
            return
        audience = dict(parse_qsl(body))["resource"]
        claims = {"iss": self.issuer, "sub": "ann", "aud": audience, "exp": int(time.time()) + 3600}
        token = jwt.encode(claims, KEY, "ES256", {"kid": "1"})
        self.reply(200, {"access_token": token, "token_type": "Bearer", "expires_in": 3600})


def http_client(auth: BrowserAuth | None = None) -> httpx2.AsyncClient:
    return httpx2.AsyncClient(auth=auth, timeout=60, trust_env=False)


async def sign_in(url: str) -> None:
    async with http_client() as browser, asyncio.TaskGroup() as tabs:

        async def open_url(page: str) -> None:
            tabs.create_task(browser.get(page, follow_redirects=True))

        auth = BrowserAuth("test", http_client_factory=http_client, open_url=open_url)
        async with (
            http_client(auth) as http,
            Client(streamable_http_client(url, http_client=http)) as client,
        ):
            own = await client.call_tool("tally_add", {"key": "ann", "input": 2})
            assert own.structured_content == {"output": 2}, own
            foreign = await client.call_tool("tally_add", {"key": "bob", "input": 2})
            assert "forbidden" in str(foreign.content), foreign
    print("signed in")


def main(url: str) -> None:
    server = ThreadingHTTPServer(("127.0.0.1", 0), Provider)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    print(f"http://127.0.0.1:{server.server_port}", flush=True)
    sys.stdin.read()
    asyncio.run(sign_in(url))


if __name__ == "__main__":
    main(sys.argv[1])
