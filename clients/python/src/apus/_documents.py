"""The values that nodes return."""

from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, ClassVar, Generic

from ._codec import Result


@dataclass(frozen=True)
class Run:
    """The status of an actor's workflow."""

    status: str
    id: str | None = None
    explanation: str | None = None
    step: str | None = None
    error: Any = None
    output: Any = None


@dataclass(frozen=True)
class ActorInfo:
    """The description of an actor."""

    kind: str
    key: tuple[str, ...]
    created_at: datetime | None = field(default=None, metadata={"json": "createdAt"})
    state: Any = None
    attributes: dict[str, Any] = field(default_factory=dict)
    run: Run | None = None
    # Whether the node cannot decode the stored state. Without the `read` scope, `state` is then `None`.
    state_unreadable: bool = field(default=False, metadata={"json": "stateUnreadable"})


@dataclass(frozen=True)
class CommandResult:
    """The outcome of a management command. `changed` is false if the command had nothing to do."""

    changed: bool
    detail: str = ""


@dataclass(frozen=True)
class Blob:
    """A reference to a blob. You can pass it wherever the actor expects a `Blob`."""

    id: str
    kind: str
    key: tuple[str, ...]
    size: int
    content_type: str = field(metadata={"json": "contentType"})
    name: str | None = None

    # Keeps the JSON names when a blob is a field of a Pydantic model.
    __pydantic_config__: ClassVar[dict[str, Any]] = {
        "alias_generator": lambda name: "contentType" if name == "content_type" else name
    }


@dataclass(frozen=True)
class Event(Generic[Result]):
    """A broadcast event. Only a retained event has a `position`, which you can pass as `after`."""

    value: Result
    position: str | None = None


@dataclass(frozen=True)
class StreamEvent(Generic[Result]):
    """An event of a durable stream.

    `type` is `started`, `value`, `completed`, `abandoned` or `end`. Ignore other types. After `abandoned`,
    discard the values that have the same `attempt`, unless the step resumes from a checkpoint.
    """

    type: str
    offset: str
    value: Result | None = None
    attempt: Any = None
    step: str | None = None
    reason: str | None = None
    status: str | None = None
    message: str | None = None
