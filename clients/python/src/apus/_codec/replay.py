"""Gives each dump of a value the items and the errors that its iterators produced in the first dump."""

import copy
import dataclasses
import itertools
from collections import Counter
from collections.abc import Callable, Iterator
from functools import lru_cache, partial
from typing import Any

from .core_schemas import is_model


@dataclasses.dataclass(frozen=True)
class _Raised:
    error: Exception


@dataclasses.dataclass
class Replay:
    """The keys are the `id` of an object. Each entry holds that object, so that its `id` is not reused."""

    # An unread copy of the outcomes of each iterator.
    _items: dict[int, tuple[object, Iterator[Any]]] = dataclasses.field(default_factory=dict)
    # The outcomes of the serializers of each custom iterator, which cannot be copied, in call order.
    _calls: dict[int, tuple[object, list[Any]]] = dataclasses.field(default_factory=dict)
    # The number of those calls in the current dump.
    call_counts: Counter[int] = dataclasses.field(default_factory=Counter)
    _iterator_errors: list[Exception] = dataclasses.field(default_factory=list)
    # Those errors that no serializer of the user has handled. In a union, Pydantic ignores them.
    unhandled_errors: list[BaseException] = dataclasses.field(default_factory=list)

    def listed(self, items: Iterator[Any]) -> list[Any]:
        try:
            return list(self._from_start(items))
        except Exception as error:
            self._record_unhandled(error)
            raise

    def call(self, function: Callable[..., Any], arguments: tuple[Any, ...]) -> Any:
        """Calls a serializer with rewound generators. Other iterators, such as files, keep their methods."""
        try:
            for value in arguments:
                if _is_custom_iterator(value.__class__):
                    return self._call_once(partial(function, *map(self._argument, arguments)), value)
            return function(*map(self._argument, arguments))
        except Exception as error:
            self._record_unhandled(error)
            raise

    def rewound_model(self, model: object) -> object:
        """Returns a copy whose `Iterable` fields start at their first item, or the model if it has none."""
        fields = getattr(model, "__dict__", {})
        names = [name for name, value in fields.items() if type(value).__name__ == "ValidatorIterator"]
        if not names:
            return model
        rewound = copy.copy(model)
        vars(rewound).update({name: self._from_start(fields[name]) for name in names})
        return rewound

    def _from_start(self, items: Iterator[Any]) -> Iterator[Any]:
        _, source = self._items.get(id(items)) or (items, self._outcomes(items))
        unread, outcomes = itertools.tee(source)
        self._items[id(items)] = (items, unread)
        return map(_result, outcomes)

    def _call_once(self, serialize: Callable[[], Any], subject: object) -> Any:
        """Repeats the first dump's result or error, because that dump may have consumed `subject`."""
        _, outcomes = self._calls.setdefault(id(subject), (subject, []))
        index = self.call_counts[id(subject)]
        if index == len(outcomes):
            try:
                outcome = serialize()
            except Exception as error:
                outcome = _Raised(error)
            # Later dumps do not reach the serializers that this one wraps.
            outcomes[index:] = [outcome]
        self.call_counts[id(subject)] = index + 1
        return _result(outcomes[index])

    def _record_unhandled(self, error: BaseException | None) -> None:
        # Pydantic wraps an error once for each enclosing serializer. The causes can form a cycle.
        visited: set[int] = set()
        while error is not None and id(error) not in visited:
            if error in self._iterator_errors:
                self.unhandled_errors.append(error)
                return
            visited.add(id(error))
            error = error.__cause__

    def _argument(self, value: Any) -> object:
        if type(value).__name__ == "SerializationCallable":
            return partial(self._call_handler, value)
        return self._from_start(value) if _is_plain_iterator(value.__class__) else value

    def _call_handler(self, handler: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        """An error that reaches a wrap serializer is unhandled only if that serializer raises it again."""
        count = len(self.unhandled_errors)
        try:
            return handler(*arguments, **options)
        except Exception:
            del self.unhandled_errors[count:]
            raise

    def _outcomes(self, items: Iterator[Any]) -> Iterator[Any]:
        # Some iterators continue after an error.
        while True:
            try:
                yield next(items)
            except StopIteration:
                return
            except Exception as error:
                self._iterator_errors.append(error)
                yield _Raised(error)


def _result(outcome: object) -> Any:
    if isinstance(outcome, _Raised):
        raise outcome.error
    return outcome


@lru_cache(maxsize=1024)
def _is_custom_iterator(kind: Any) -> bool:
    return issubclass(kind, Iterator) and not _is_plain_iterator(kind) and not is_model(kind)


@lru_cache(maxsize=1024)
def _is_plain_iterator(kind: Any) -> bool:
    module = kind.__module__.partition(".")[0]
    return issubclass(kind, Iterator) and module in ("builtins", "itertools", "pydantic_core")
