"""The base class and the members of the actor classes that `apus types --python` generates.

Each member binds a name and a result type to a method of `Actor` or `AsyncActor`. Its `__get__` overloads
tell type checkers whether a call returns the result or a coroutine.
"""

from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import Any, ClassVar, Generic, Protocol, TypeAlias, TypeVar, TypeVarTuple, get_args, overload

from ._actor import AsyncActor
from ._blocking import Actor, Client, Stream
from ._client import AsyncClient
from ._codec import decode
from ._documents import ActorInfo, Event
from ._streams import AsyncStream

ClientType = TypeVar("ClientType", Client, AsyncClient)
State = TypeVar("State")
Input = TypeVar("Input")
Output = TypeVar("Output")
Returned = TypeVar("Returned", covariant=True)
# One type, or none for a member without an input.
Inputs = TypeVarTuple("Inputs")

_Later: TypeAlias = Coroutine[Any, Any, Output]
_Blocking: TypeAlias = "TypedActor[Client, Any, Any, Any]"
_Async: TypeAlias = "TypedActor[AsyncClient, Any, Any, Any]"


class _Call(Protocol[*Inputs, Returned]):
    def __call__(
        self, *input: *Inputs, timeout: float | None = None, idempotency_key: str | None = None
    ) -> Returned: ...


class _Send(Protocol[*Inputs, Returned]):
    def __call__(
        self,
        *body: *Inputs,
        delay: float | None = None,
        priority: int | None = None,
        dedup_key: str | None = None,
        timeout: float | None = None,
        idempotency_key: str | None = None,
    ) -> Returned: ...


class _Request(Protocol[*Inputs, Returned]):
    def __call__(
        self,
        *body: *Inputs,
        priority: int | None = None,
        dedup_key: str | None = None,
        timeout: float | None = None,
        idempotency_key: str | None = None,
    ) -> Returned: ...


class _Subscribe(Protocol[Returned]):
    def __call__(self, *, after: str | None = None) -> Returned: ...


class _Member:
    __orig_class__: Any

    def __init__(self, name: str) -> None:
        self.name: str = name

    def _bind(self, instance: Any, method: str) -> Any:
        if instance is None:
            return self
        *inputs, output = get_args(self.__orig_class__)
        # A message needs a body, even if its type has no value.
        body = [None] if method in ("send", "request") and not inputs else []
        options = {} if method == "send" else {"returns": output}
        return partial(getattr(instance.untyped(), method), self.name, *body, **options)


class Action(_Member, Generic[*Inputs, Output]):
    """An action or a query, with the options of `Actor.call`."""

    @overload
    def __get__(self, instance: _Blocking, owner: type) -> _Call[*Inputs, Output]: ...
    @overload
    def __get__(self, instance: _Async, owner: type) -> _Call[*Inputs, _Later[Output]]: ...
    def __get__(self, instance: object, owner: type) -> Any:
        return self._bind(instance, "call")


class StreamingAction(_Member, Generic[*Inputs, Output]):
    """A streaming action, which returns an iterator as `Actor.call_stream` does."""

    @overload
    def __get__(self, instance: _Blocking, owner: type) -> Callable[[*Inputs], Stream[Output]]: ...
    @overload
    def __get__(self, instance: _Async, owner: type) -> Callable[[*Inputs], AsyncStream[Output]]: ...
    def __get__(self, instance: object, owner: type) -> Any:
        return self._bind(instance, "call_stream")


class Send(_Member, Generic[*Inputs, Output]):
    """Sends a message to a queue and returns its ID, with the options of `Actor.send`."""

    @overload
    def __get__(self, instance: _Blocking, owner: type) -> _Send[*Inputs, int]: ...
    @overload
    def __get__(self, instance: _Async, owner: type) -> _Send[*Inputs, _Later[int]]: ...
    def __get__(self, instance: object, owner: type) -> Any:
        return self._bind(instance, "send")


class Request(_Member, Generic[*Inputs, Output]):
    """Sends a message to a completable queue and returns the reply, with the options of `Actor.request`."""

    @overload
    def __get__(self, instance: _Blocking, owner: type) -> _Request[*Inputs, Output]: ...
    @overload
    def __get__(self, instance: _Async, owner: type) -> _Request[*Inputs, _Later[Output]]: ...
    def __get__(self, instance: object, owner: type) -> Any:
        return self._bind(instance, "request")


class Subscription(_Member, Generic[Output]):
    """Subscribes to an event, with the options of `Actor.events`."""

    @overload
    def __get__(self, instance: _Blocking, owner: type) -> _Subscribe[Stream[Event[Output]]]: ...
    @overload
    def __get__(self, instance: _Async, owner: type) -> _Subscribe[AsyncStream[Event[Output]]]: ...
    def __get__(self, instance: object, owner: type) -> Any:
        return self._bind(instance, "events")


class TypedActor(Generic[ClientType, State, Input, Output]):
    """A reference to an actor of one kind. With an `AsyncClient`, its methods return coroutines."""

    kind: ClassVar[str]
    __orig_bases__: ClassVar[tuple[Any, ...]]

    def __init__(self, client: ClientType, key: str | Sequence[str]) -> None:
        self._actor: Actor | AsyncActor = client.actor(self.kind, key)
        self._state, _, self._output = get_args(self.__orig_bases__[0])[1:]

    def __repr__(self) -> str:
        return repr(self._actor)

    @overload
    def untyped(self: _Blocking) -> Actor: ...
    @overload
    def untyped(self: _Async) -> AsyncActor: ...
    def untyped(self) -> Actor | AsyncActor:
        """Returns the reference for operations that need no types, such as `cancel`, and for blobs."""
        return self._actor

    @overload
    def create(
        self: "TypedActor[Client, State, Input, Output]",
        input: Input | None = None,
        *,
        timeout: float | None = None,
        idempotency_key: str | None = None,
    ) -> ActorInfo: ...
    @overload
    def create(
        self: "TypedActor[AsyncClient, State, Input, Output]",
        input: Input | None = None,
        *,
        timeout: float | None = None,
        idempotency_key: str | None = None,
    ) -> _Later[ActorInfo]: ...
    def create(self, input: object = None, **options: Any) -> Any:
        """Creates the actor and starts its run, unless the actor exists."""
        return self._actor.create(input, **options)

    @overload
    def state(self: "TypedActor[Client, State, Input, Output]", *, timeout: float | None = None) -> State: ...
    @overload
    def state(
        self: "TypedActor[AsyncClient, State, Input, Output]", *, timeout: float | None = None
    ) -> _Later[State]: ...
    def state(self, *, timeout: float | None = None) -> Any:
        """Returns the stored state, without creating or waking the actor."""

        async def read(actor: AsyncActor) -> Any:
            return decode((await actor.describe(timeout=timeout)).state, self._state)

        if isinstance(self._actor, AsyncActor):
            return read(self._actor)
        return decode(self._actor.describe(timeout=timeout).state, self._state)

    @overload
    def result(
        self: "TypedActor[Client, State, Input, Output]", *, timeout: float | None = None
    ) -> Output: ...
    @overload
    def result(
        self: "TypedActor[AsyncClient, State, Input, Output]", *, timeout: float | None = None
    ) -> _Later[Output]: ...
    def result(self, *, timeout: float | None = None) -> Any:
        """Waits for the run's output, by default without a time limit."""
        return self._actor.result(returns=self._output, timeout=timeout)
