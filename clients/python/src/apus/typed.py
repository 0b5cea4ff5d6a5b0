"""The base class, the members and the tasks of the module that `apus types --python` generates.

Each member binds a name and a result type to a method of `Actor` or `AsyncActor`. Its `__get__` overloads
tell type checkers whether a call returns the result or a coroutine.
"""

from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import (
    Any,
    ClassVar,
    Concatenate,
    Generic,
    ParamSpec,
    Protocol,
    TypeAlias,
    TypeVar,
    TypeVarTuple,
    get_args,
    overload,
)

from ._actor import AsyncActor, Start
from ._blobs import AsyncBlobs
from ._blocking import Actor, Blobs, Client, Stream
from ._client import AsyncClient
from ._codec import Result, checked, decode
from ._documents import ActorInfo, Event, StreamEvent
from ._streams import AsyncStream

ClientType = TypeVar("ClientType", Client, AsyncClient)
State = TypeVar("State")
Input = TypeVar("Input")
Output = TypeVar("Output")
Returned = TypeVar("Returned", covariant=True)
Parameters = ParamSpec("Parameters")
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


class _Read(Protocol[Returned]):
    def __call__(
        self, *, start: Start = "beginning", after: str | None = None, wait: bool = True
    ) -> Returned: ...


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
        bound = partial(getattr(instance.untyped(), method), self.name, *body, **options)

        def invoke(*values: object, **keywords: object) -> Any:
            arguments = list(values)
            if arguments and inputs:
                arguments[0] = checked(arguments[0], inputs[0], "the input")
            return bound(*arguments, **keywords)

        return invoke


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


class DurableStream(_Member, Generic[Output]):
    """Reads a durable stream, with the options of `Actor.stream`."""

    @overload
    def __get__(self, instance: _Blocking, owner: type) -> _Read[Stream[StreamEvent[Output]]]: ...
    @overload
    def __get__(self, instance: _Async, owner: type) -> _Read[AsyncStream[StreamEvent[Output]]]: ...
    def __get__(self, instance: object, owner: type) -> Any:
        return self._bind(instance, "stream")


class Task(Generic[Input, Output]):
    """A remote task. Pass it to `Worker.task`, so that type checkers verify the handler's signature."""

    __orig_class__: Any

    def __init__(self, name: str) -> None:
        self.name: str = name

    @property
    def input_type(self) -> Any:
        return get_args(self.__orig_class__)[0]

    @property
    def output_type(self) -> Any:
        return get_args(self.__orig_class__)[1]


class _Method(Generic[Parameters, Output]):
    """A method of `Actor` or `AsyncActor` whose types are the same for all kinds."""

    def __init__(self, method: Callable[Concatenate[AsyncActor, Parameters], _Later[Output]]) -> None:
        self._name: str = method.__name__

    @overload
    def __get__(self, instance: _Blocking, owner: type) -> Callable[Parameters, Output]: ...
    @overload
    def __get__(self, instance: _Async, owner: type) -> Callable[Parameters, _Later[Output]]: ...
    def __get__(self, instance: Any, owner: type) -> Any:
        return self if instance is None else getattr(instance.untyped(), self._name)


class _Blobs:
    @overload
    def __get__(self, instance: _Blocking, owner: type) -> Blobs: ...
    @overload
    def __get__(self, instance: _Async, owner: type) -> AsyncBlobs: ...
    def __get__(self, instance: Any, owner: type) -> Any:
        return self if instance is None else instance.untyped().blobs


class TypedActor(Generic[ClientType, State, Input, Output]):
    """A reference to an actor of one kind. With an `AsyncClient`, its methods return coroutines."""

    kind: ClassVar[str]
    __orig_bases__: ClassVar[tuple[Any, ...]]

    blobs = _Blobs()
    cancel = _Method(AsyncActor.cancel)
    describe = _Method(AsyncActor.describe)
    destroy = _Method(AsyncActor.destroy)

    def __init__(self, client: ClientType, key: str | Sequence[str]) -> None:
        self._actor: Actor | AsyncActor = client.actor(self.kind, key)
        self.key: tuple[str, ...] = self._actor.key
        self._state, self._input, self._output = get_args(self.__orig_bases__[0])[1:]

    def __repr__(self) -> str:
        return repr(self._actor)

    @overload
    def untyped(self: _Blocking) -> Actor: ...
    @overload
    def untyped(self: _Async) -> AsyncActor: ...
    def untyped(self) -> Actor | AsyncActor:
        """Returns the reference that accepts any name, such as that of an action in a later release."""
        return self._actor

    @overload
    def stream(
        self: _Blocking,
        name: str,
        *,
        returns: type[Result] | None = None,
        start: Start = "beginning",
        after: str | None = None,
        wait: bool = True,
    ) -> Stream[StreamEvent[Result]]: ...
    @overload
    def stream(
        self: _Async,
        name: str,
        *,
        returns: type[Result] | None = None,
        start: Start = "beginning",
        after: str | None = None,
        wait: bool = True,
    ) -> AsyncStream[StreamEvent[Result]]: ...
    def stream(self, name: str, **options: Any) -> Any:
        """Reads a durable stream that has no generated method, such as one with a computed name."""
        return self._actor.stream(name, **options)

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
        return self._actor.create(checked(input, self._input, "the input"), **options)

    @overload
    def state(self: "TypedActor[Client, State, Input, Output]", *, timeout: float | None = None) -> State: ...
    @overload
    def state(
        self: "TypedActor[AsyncClient, State, Input, Output]", *, timeout: float | None = None
    ) -> _Later[State]: ...
    def state(self, *, timeout: float | None = None) -> Any:
        """Returns the state, without creating or waking the actor."""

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
