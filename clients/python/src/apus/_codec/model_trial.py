"""Finds the `bytes` that a validator decodes itself, if it needs a whole model or rejects the fixed sample.

Invariant: a field keeps its text only if a validator has replaced that text with exactly its decoded content.
"""

import dataclasses
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from functools import lru_cache, partial
from typing import Any

from .core_schemas import NO_LEAVES, Leaves, ModelSchema, Node, Scope
from .model_bytes import bytes_in, encoded_forms
from .model_reading import ModelReader


@dataclasses.dataclass
class _Trial:
    """The observations during the validation of one value."""

    # The last object in which each leaf has passed on each text. Two fields can have equal texts.
    texts: dict[tuple[int, bytes], bytes] = dataclasses.field(default_factory=dict)
    decoded: set[int] = dataclasses.field(default_factory=set)

    def observe(self, result: object, leaves: set[int]) -> None:
        contents = bytes_in(result)
        kept = set(map(id, contents))
        for form in set().union(*map(encoded_forms, contents)):
            for leaf in leaves:
                text = self.texts.get((leaf, form))
                if text and id(text) not in kept:
                    self.decoded.add(leaf)


_current_trial: ContextVar[_Trial] = ContextVar("_current_trial")


class _TrialReader(ModelReader):
    """Passes undecoded text to the unknown validators, and observes their results."""

    def __init__(self, schema: ModelSchema, target: Any, texts: Leaves) -> None:
        super().__init__(schema, target, texts)
        self.candidates: set[int] = set().union(*schema.unknown_validators.values()) & self._encodings.keys()

    def _adapted(self, reads_remote_dates: bool, node: Node, scope: Scope, original: Node) -> Node:
        if leaves := self._schema.unknown_validators.get(id(original)):
            observed = partial(_observed, node["function"]["function"], leaves)
            return node | {"function": node["function"] | {"function": observed}}
        return super()._adapted(reads_remote_dates, node, scope, original)

    def _decoded(self, leaf: int, value: object) -> object:
        if leaf not in self.candidates or not isinstance(value, str):
            return super()._decoded(leaf, value)
        text = value.encode()
        _current_trial.get().texts[leaf, text] = text
        return text


_reader_of: Callable[[ModelSchema, Any, Leaves], _TrialReader] = lru_cache(maxsize=1024)(_TrialReader)


def _observed(validator: Callable[..., Any], leaves: set[int], value: object, *others: object) -> object:
    try:
        result = validator(value, *others)
    except Exception as error:
        # A validator that expects the content can fail in any way. Only this error lets the others run.
        raise ValueError("the validator rejects the text") from error
    _current_trial.get().observe(result, leaves)
    return result


def self_decoded_leaves(value: Any, schema: ModelSchema, target: Any, texts: Leaves) -> Leaves:
    reader = _reader_of(schema, target, texts)
    if not reader.candidates:
        return NO_LEAVES
    trial = _Trial()
    token = _current_trial.set(trial)
    try:
        # The real validation reports any error.
        with suppress(Exception):
            reader.read(value)
    finally:
        _current_trial.reset(token)
    return frozenset(trial.decoded)
