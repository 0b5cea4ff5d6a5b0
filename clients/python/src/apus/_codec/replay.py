"""Gives each dump of a value the items and the errors that its iterators produced in the first dump."""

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
    # The outcomes of the serializers of each object that cannot be copied, in call order.
    _calls: dict[int, tuple[object, list[Any]]] = dataclasses.field(default_factory=dict)
    # The number of those calls in the current dump.
    call_counts: Counter[int] = dataclasses.field(default_factory=Counter)
    _iterator_errors: list[Exception] = dataclasses.field(default_factory=list)

    def from_start(self, items: Iterator[Any]) -> Iterator[Any]:
        _, source = self._items.get(id(items)) or (items, self._outcomes(items))
        unread, outcomes = itertools.tee(source)
        self._items[id(items)] = (items, unread)
        return map(_result, outcomes)

    def call(self, function: Callable[..., Any], arguments: tuple[Any, ...]) -> Any:
        """Calls a serializer with rewound generators. Other iterators, such as files, keep their methods."""
        for value in arguments:
            if _is_custom_iterator(value.__class__):
                return self.call_once(partial(function, *arguments), value)
        return function(*map(self._rewound, arguments))

    def call_once(self, serialize: Callable[[], Any], subject: object) -> Any:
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

    def iterator_error_in(self, error: BaseException | None) -> BaseException | None:
        """Returns the error of an iterator that Pydantic has wrapped in `error`, if any."""
        while error is not None and error not in self._iterator_errors:
            error = error.__cause__
        return error

    def _rewound(self, value: Any) -> object:
        return self.from_start(value) if _is_plain_iterator(value.__class__) else value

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
