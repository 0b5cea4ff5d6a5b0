"""Uses the tools of a node with the official MCP client, and prints each protocol version that worked.

usage: mcp_tool_client.py URL TOKEN

The node must serve the kinds of MCPServerTests.swift.
"""

import asyncio
import re
import sys
from typing import Any

import httpx2
from mcp import Client
from mcp.client.streamable_http import streamable_http_client


async def check(client: Client, key: str) -> None:
    async def call(tool: str, **arguments: Any) -> Any:
        result = await client.call_tool(tool, {"key": key, **arguments})
        assert not result.is_error, result
        return result.structured_content

    async def error(tool: str, **arguments: Any) -> str:
        result = await client.call_tool(tool, {"key": key, **arguments})
        assert result.is_error, result
        return str(result.content)

    tools = {tool.name: tool for tool in (await client.list_tools()).tools}
    assert len(tools) == 8, list(tools)
    assert all(re.fullmatch(r"[A-Za-z0-9_-]{1,64}", name) for name in tools), list(tools)
    assert tools["tally_add"].input_schema["properties"]["input"] == {"type": "integer"}
    assert str(tools["errand_start_run"].description).startswith("Buys an item.")

    assert "not_found" in await error("tally_count")
    for _ in range(2):
        assert await call("tally_add", input=3, idempotencyKey="once") == {"output": 3}
    assert await call("tally_count", key=[key]) == {"output": 3}
    assert await call(next(name for name in tools if "countUnder" in name)) == {"output": 3}
    assert "the amount is negative" in await error("tally_add", input=-1)
    assert "validation_error" in await error("tally_add", input="three")
    assert "forbidden" in await error("tally_count", key="secret")

    assert "not_found" in await error("errand_await_run")
    assert await call("errand_start_run", input={"item": "milk"}) == {"created": True}
    assert await call("errand_start_run", input={"item": "milk"}) == {"created": False}
    assert await call("errand_await_run", waitSeconds=1) == {"status": "timedOut"}
    await call("errand_send_approvals", input=True)
    assert await call("errand_await_run") == {"output": "bought"}


async def main(url: str, token: str) -> None:
    for mode in ("auto", "legacy"):
        headers = {"Authorization": f"Bearer {token}"}
        async with (
            httpx2.AsyncClient(headers=headers, timeout=60, trust_env=False) as http,
            Client(streamable_http_client(url, http_client=http), mode=mode) as client,
        ):
            await check(client, mode)
            print(client.protocol_version)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
