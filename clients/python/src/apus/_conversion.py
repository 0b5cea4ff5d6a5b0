"""Converts the values of one request, with their Swift types if a Pydantic model needs them."""

from dataclasses import replace
from typing import Any, Generic

from ._codec import Encoded, Result, check_type, decode, encode_forms, reads_model_bytes
from ._codec.schema import NOT_LOADED, UNKNOWN, Location, SchemaNeeded, schema_at
from ._session import Request, Session

_JSON: Location = ("application/json", "schema")


def _operation(request: Request) -> Location:
    """Finds an actor's request in the OpenAPI document, which does not escape dots."""
    _, _, _, kind, _, *route = request.path.partition("?")[0].replace("%2E", ".").split("/")
    return "paths", "/".join(["/v2/kinds", kind, "{key}", *route]), request.method.lower()


def with_body(session: Session, request: Request, value: object) -> Request:
    def make_body() -> Encoded:
        location = (*_operation(request), "requestBody", "content", *_JSON)
        return encode_forms(value, schema=schema_at(session.types, location))

    try:
        return replace(request, body=encode_forms(value, schema=NOT_LOADED).content)
    except SchemaNeeded:
        return replace(request, needs_types=True, make_body=make_body)


class Reader(Generic[Result]):
    """Converts the replies to `request`. Creating it raises `TypeError` if no reply could be converted."""

    def __init__(self, session: Session, request: Request, returns: type[Result] | None) -> None:
        check_type(returns)
        self._session: Session = session
        self._returns: type[Result] | None = returns
        self._needs_types: bool = reads_model_bytes(returns)
        self.request: Request = replace(request, needs_types=True) if self._needs_types else request

    def member(self, value: Any, name: str) -> Result:
        """Converts a member of the response, or an event if the response is a stream."""
        if not self._needs_types:
            return decode(value, self._returns)
        content = (*_operation(self.request), "responses", "200", "content")
        schema = schema_at(self._session.types, (*content, "text/event-stream", "x-event-data"))
        if schema is UNKNOWN:
            schema = schema_at(self._session.types, (*content, *_JSON)).member(name)
        return decode(value, self._returns, schema)

    def value_at(self, value: Any, location: Location) -> Result:
        schema = schema_at(self._session.types, location) if self._needs_types else UNKNOWN
        return decode(value, self._returns, schema)
