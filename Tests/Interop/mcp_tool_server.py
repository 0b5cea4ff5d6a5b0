"""Serves tools with the official MCP package, to test the Swift client.

The program prints its port, and exits when its standard input is closed. `/mcp` speaks every revision.
`/legacy` rejects revision 2026-07-28, as an older server does. With the argument `stdio`, the program uses
that transport instead.
"""

import asyncio
import os
import socket
import sys
import threading
from typing import Annotated, Any

import uvicorn
from mcp.server.mcpserver import Context, Image, MCPServer
from mcp.server.mcpserver.exceptions import ToolError
from mcp_types import ToolAnnotations
from pydantic import Field
from starlette.responses import PlainTextResponse
from starlette.types import Receive, Scope, Send

server = MCPServer("tools", log_level="CRITICAL")


@server.tool(name="weather.get", annotations=ToolAnnotations(read_only_hint=True))
async def weather(
    city: Annotated[str, Field(json_schema_extra={"x-mcp-header": "City"})], context: Context[Any, Any]
) -> str:
    """Get the weather."""
    await context.report_progress(1, 2)
    return f"sunny in {city}"


@server.tool()
def refund(cents: int) -> int:
    """Refund an amount."""
    if cents > 100:
        raise ToolError("the amount is too large")
    return cents


@server.tool(annotations=ToolAnnotations(read_only_hint=True))
def chart() -> Image:
    """Draw a chart."""
    return Image(data=b"GIF89a", format="gif")


mcp_app = server.streamable_http_app()


async def app(scope: Scope, receive: Receive, send: Send) -> None:
    if scope.get("path") == "/legacy":
        if (b"mcp-protocol-version", b"2026-07-28") in scope["headers"]:
            await PlainTextResponse("Unsupported protocol version", 400)(scope, receive, send)
            return
        scope = {**scope, "path": "/mcp", "raw_path": b"/mcp"}
    await mcp_app(scope, receive, send)


def exit_with_parent() -> None:
    sys.stdin.read()
    os._exit(0)


if __name__ == "__main__":
    if sys.argv[1:] == ["stdio"]:
        server.run()
        sys.exit()
    listener = socket.create_server(("127.0.0.1", 0))
    print(listener.getsockname()[1], flush=True)
    threading.Thread(target=exit_with_parent, daemon=True).start()
    asyncio.run(uvicorn.Server(uvicorn.Config(app, log_level="error")).serve([listener]))
