"""Runs a tool loop against the scripted model server with the official OpenAI and Anthropic clients.

usage: model_clients.py URL BODIES

BODIES is a JSON array with a request for each protocol, whose prompt and tool result contain five files.
The server must require the API key "key". The program exits with an error if a client disagrees with it.
"""

import json
import sys
from collections.abc import Callable
from typing import Any

import anthropic
import openai
from pydantic import TypeAdapter

PROMPT = {"role": "user", "content": "What is the weather in Paris?"}
SCHEMA = {"type": "object", "properties": {"city": {"type": "string"}}, "required": ["city"]}


def expect_error(kind: type[Exception], request: Callable[[], object]) -> None:
    try:
        request()
    except kind:
        return
    raise AssertionError(f"expected {kind.__name__}")


def check_openai(url: str) -> None:
    client = openai.OpenAI(base_url=f"{url}/v1", api_key="key", max_retries=0)
    tools: Any = [{"type": "function", "function": {"name": "get_weather", "parameters": SCHEMA}}]
    messages: list[Any] = [PROMPT]
    with client.chat.completions.stream(
        model="scripted", messages=messages, tools=tools, stream_options={"include_usage": True}
    ) as stream:
        first = stream.get_final_completion()
    assert first.usage and first.usage.completion_tokens > 0, first
    assert first.choices[0].finish_reason == "tool_calls", first
    (call,) = first.choices[0].message.tool_calls or []
    assert json.loads(call.function.arguments) == {"city": "Paris"}, call

    messages.append(first.choices[0].message.to_dict())
    expect_error(
        openai.BadRequestError, lambda: client.chat.completions.create(model="scripted", messages=messages)
    )
    messages.append({"role": "tool", "tool_call_id": call.id, "content": "sunny"})
    second = client.chat.completions.create(model="scripted", messages=messages, tools=tools)
    # The client does not validate responses by default.
    openai.types.chat.ChatCompletion.model_validate(second.to_dict())
    assert second.choices[0].message.content == "The result is: sunny", second
    stranger = client.with_options(api_key="wrong")
    expect_error(
        openai.AuthenticationError,
        lambda: stranger.chat.completions.create(model="scripted", messages=messages),
    )


def check_responses(url: str) -> None:
    client = openai.OpenAI(base_url=f"{url}/v1", api_key="key", max_retries=0)
    tools: Any = [{"type": "function", "name": "get_weather", "parameters": SCHEMA, "strict": False}]
    items: list[Any] = [PROMPT]
    with client.responses.stream(model="scripted", input=items, tools=tools) as stream:
        reasoning, call = stream.get_final_response().output
    assert call.type == "function_call" and json.loads(call.arguments) == {"city": "Paris"}, call
    result = {"type": "function_call_output", "call_id": call.call_id, "output": "sunny"}
    items += [reasoning.to_dict(), call.to_dict(), result]
    with client.responses.stream(model="scripted", input=items, tools=tools) as stream:
        assert stream.get_final_response().output_text == "The result is: sunny"
    whole = client.responses.create(model="scripted", input=items)
    openai.types.responses.Response.model_validate(whole.to_dict())


def check_anthropic(url: str) -> None:
    client = anthropic.Anthropic(base_url=url, api_key="key", max_retries=0)
    tools: Any = [{"name": "get_weather", "input_schema": SCHEMA}]
    messages: list[Any] = [PROMPT]

    def create() -> anthropic.types.Message:
        return client.messages.create(model="scripted", max_tokens=100, messages=messages, tools=tools)

    with client.messages.stream(model="scripted", max_tokens=100, messages=messages, tools=tools) as stream:
        first = stream.get_final_message()
    assert first.stop_reason == "tool_use" and first.usage.output_tokens > 0, first
    thinking, call = first.content
    assert thinking.type == "thinking" and call.type == "tool_use", first
    assert call.input == {"city": "Paris"}, call

    result = {"type": "tool_result", "tool_use_id": call.id, "content": "sunny"}
    messages += [{"role": "assistant", "content": [call]}, {"role": "user", "content": [result]}]
    expect_error(anthropic.BadRequestError, create)
    messages[1]["content"] = first.content
    second = anthropic.types.Message.model_validate(create().to_dict())
    (answer,) = second.content
    assert answer.type == "text" and answer.text == "The result is: sunny", second


def check_files(bodies: list[Any]) -> None:
    """Validate the parts that carry files against the clients' types."""
    completions, responses, messages = bodies[0]["messages"], bodies[1]["input"], bodies[2]["messages"]
    cases: list[tuple[Any, list[Any]]] = [
        (openai.types.chat.ChatCompletionContentPartParam, completions[0]["content"]),
        (openai.types.chat.ChatCompletionContentPartParam, completions[4]["content"][1:]),
        (openai.types.responses.ResponseInputContentParam, responses[0]["content"]),
        (openai.types.responses.ResponseFunctionCallOutputItemParam, responses[-1]["output"]),
        (anthropic.types.ContentBlockParam, messages[0]["content"]),
        (anthropic.types.ContentBlockParam, messages[2]["content"][0]["content"]),
    ]
    for kind, parts in cases:
        adapter: TypeAdapter[Any] = TypeAdapter(kind)
        for part, text in zip(parts, ["image/jpeg", "JVBERi0=", "é", "cannot read", "omitted"], strict=True):
            assert adapter.validate_python(part) == part and text in str(part), part


if __name__ == "__main__":
    check_files(json.loads(sys.argv[2]))
    check_openai(sys.argv[1])
    check_responses(sys.argv[1])
    check_anthropic(sys.argv[1])
