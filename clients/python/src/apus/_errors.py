"""The exceptions of the client, and their mapping from a node's error documents."""

from collections.abc import Mapping
from typing import Any


class ApusError(Exception):
    """An error from a node, from an actor's code, or from the client.

    `group` and `code` are stable. The message is for people and can change between releases.
    """

    def __init__(
        self, group: str, code: str, message: str, metadata: Mapping[str, str] | None = None
    ) -> None:
        super().__init__(group, code, message, metadata)
        self.group: str = group
        self.code: str = code
        self.message: str = message
        self.metadata: dict[str, str] = dict(metadata or {})

    def __str__(self) -> str:
        return f"{self.group}.{self.code}: {self.message}"


class UserError(ApusError):
    """The actor's code threw an `ActorError`."""


class NotFoundError(ApusError):
    """The actor, kind, action, queue, event, stream or blob does not exist."""


class InvalidRequestError(ApusError):
    """The node rejected an input, a parameter or a reused idempotency key."""


class AccessError(ApusError):
    """The token is missing or invalid, or does not allow the request."""


class QueueFullError(ApusError):
    """The queue has reached its capacity. The message was not stored."""


class RunFailedError(ApusError):
    """The awaited run failed."""

    @property
    def step(self) -> str | None:
        """The name of the step that made the run fail, if there is one."""
        return self.metadata.get("step")

    @property
    def error_type(self) -> str | None:
        """The type name of the failed step's last error, or else of the run's own error."""
        return self.metadata.get("stepErrorType", self.metadata.get("type"))


class RunCancelledError(ApusError):
    """The awaited run was cancelled."""


class StreamInterruptedError(ApusError):
    """A stream was cut off and cannot resume, for example after a value without a position."""


class RequestTimeoutError(ApusError):
    """The timeout expired, and the request may have been executed.

    To repeat the request safely, pass `metadata["idempotency_key"]` as its `idempotency_key`.
    """


class UnreachableError(ApusError):
    """The client could not connect to any node. The request was not sent."""


class UnexpectedResponseError(ApusError):
    """The response is not from an Apus node, or does not match the type given as `returns`."""


_CLASSES: dict[str, type[ApusError]] = {
    "access.forbidden": AccessError,
    "access.unauthenticated": AccessError,
    "actor.action_not_found": NotFoundError,
    "actor.kind_not_found": NotFoundError,
    "actor.not_found": NotFoundError,
    "actor.run_cancelled": RunCancelledError,
    "actor.run_failed": RunFailedError,
    "actor.validation_error": InvalidRequestError,
    "blob.not_found": NotFoundError,
    "event.unknown": NotFoundError,
    "message.too_deep": InvalidRequestError,
    "message.too_large": InvalidRequestError,
    "queue.full": QueueFullError,
    "queue.unknown": NotFoundError,
    "request.idempotency_key_reused": InvalidRequestError,
    "request.malformed": InvalidRequestError,
    "stream.interrupted": StreamInterruptedError,
    "stream.not_found": NotFoundError,
}

# After these errors, the client retries: at another node, or after the delay that the node requests.
_FAILOVER_ERRORS: frozenset[str] = frozenset(
    {
        "cluster.unavailable",
        "node.catching_up",
        "node.cut_off",
        "node.moved",
        "node.not_member",
        "node.not_owner",
        "node.standstill",
        "node.starting",
        "node.stopping",
        "node.unavailable",
        "request.deadline_exceeded",
    }
)
_BACKOFF_ERRORS: frozenset[str] = frozenset({"access.limited", "cluster.upgrade_pending", "node.overloaded"})


def error_from(document: Any) -> ApusError:
    """Converts an error object. Raises `KeyError` or `TypeError` if the document is something else."""
    group, code = document["group"], document["code"]
    error_class = UserError if group == "user" else _CLASSES.get(f"{group}.{code}", ApusError)
    return error_class(group, code, document["message"], document.get("metadata"))


def needs_failover(error: ApusError) -> bool:
    return f"{error.group}.{error.code}" in _FAILOVER_ERRORS


def needs_backoff(error: ApusError) -> bool:
    return f"{error.group}.{error.code}" in _BACKOFF_ERRORS


def unexpected_response(message: str) -> UnexpectedResponseError:
    return UnexpectedResponseError("client", "unexpected_response", message)
