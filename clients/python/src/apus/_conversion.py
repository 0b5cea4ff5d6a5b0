"""Converts the values of one request."""

from dataclasses import replace
from typing import Any, Generic

from ._codec import Result, check_type, decode, prepare, reads_model_bytes
from ._codec.schema import UNKNOWN, Location, schema_at
from ._session import Request, Session

_JSON: Location = ("application/json", "schema")


def _operation(request: Request) -> Location:
    """Finds an actor's request in the OpenAPI document, which does not escape dots."""
    _, _, _, kind, _, *route = request.path.partition("?")[0].replace("%2E", ".").split("/")
    return "paths", "/".join(["/v2/kinds", kind, "{key}", *route]), request.method.lower()


def with_body(session: Session, request: Request, value: object) -> Request:
    encoded = prepare(value)
    if not encoded.has_model_bytes:
        return replace(request, body=encoded.content)
    location = (*_operation(request), "requestBody", "content", *_JSON)
    return replace(
        request,
        needs_types=True,
        make_body=lambda: encoded.as_declared(schema_at(session.types.document, location)),
    )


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
        schema = schema_at(self._session.types.document, (*content, "text/event-stream", "x-event-data"))
        if schema is UNKNOWN:
            schema = schema_at(self._session.types.document, (*content, *_JSON)).member(name)
        return decode(value, self._returns, schema)

    def value_at(self, value: Any, location: Location) -> Result:
        schema = schema_at(self._session.types.document, location) if self._needs_types else UNKNOWN
        return decode(value, self._returns, schema)
