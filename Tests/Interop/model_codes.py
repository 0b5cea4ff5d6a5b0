"""Prints the error codes and finish reasons that the official OpenAI and Anthropic SDKs list."""

import json
from typing import get_args

from anthropic.types.beta import BetaStopReason
from anthropic.types.shared import ErrorType
from openai.types.chat.chat_completion_chunk import Choice
from openai.types.responses import ResponseError
from openai.types.responses.response import IncompleteDetails


def literals(*annotations: object) -> list[str]:
    found: list[str] = []
    for annotation in annotations:
        found += [annotation] if isinstance(annotation, str) else literals(*get_args(annotation))
    return found


errors: list[str] = literals(ErrorType, ResponseError.__annotations__["code"])
reasons: list[str] = literals(
    BetaStopReason, Choice.__annotations__["finish_reason"], IncompleteDetails.__annotations__["reason"]
)
# Only the API for memory stores returns these errors.
errors = [code for code in errors if not code.startswith("memory_")]
print(json.dumps({"errors": errors, "reasons": reasons}))
