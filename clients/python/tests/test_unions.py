"""An object is read as the member of a union that has its fields."""

import dataclasses
import random
from typing import Any, Literal

import pydantic
import pytest

from apus._codec import decode


class Accepted(pydantic.BaseModel):
    count: int | None


class Declined(pydantic.BaseModel):
    text: str


def random_type(choices: random.Random, name: str) -> Any:
    """Returns a type with the optional fields `id`, `name`, and one that no value has."""
    names = ["id", name, f"{name}_note"]
    if choices.random() < 0.3:
        return dataclasses.make_dataclass(name, [(each, int | None) for each in names])
    return pydantic.create_model(name, **{each: (int | None, choices.choice([..., None])) for each in names})


def envelope(target: Any) -> Any:
    return pydantic.create_model("Envelope", item=(target, ...), note=(str | None, ...))


@pytest.mark.parametrize("seed", range(40))
def test_a_generated_union_drops_no_known_member(seed: int) -> None:
    choices = random.Random(seed)
    a, b, c = (random_type(choices, name) for name in "abc")
    for expected in (a, b, c):
        value = {expected.__name__: 1} | choices.choice([{}, {"id": 2}, {"addedLater": 3}])
        results = [
            decode(value, a | b | c | None),
            decode([value], list[a] | list[b] | list[c])[0],
            decode({"key": value}, dict[str, a] | dict[str, b] | dict[str, c])["key"],
            decode({"item": value}, envelope(a) | envelope(b) | envelope(c)).item,
            decode({"item": value}, envelope(a | b | c)).item,
        ]
        assert [type(result) for result in results] == [expected] * len(results)


def test_an_omitted_nil_does_not_make_a_model_match_every_object() -> None:
    value = {"text": "card expired"}
    assert decode(value, Accepted | Declined) == Declined(**value)
    assert decode({"item": value}, envelope(Accepted | Declined)).item == Declined(**value)
    assert decode(value, Accepted | dict[str, str]) == value
    assert decode({}, Accepted | Declined | dict[str, str]) == Accepted(count=None)
    assert decode({"text": 1}, Accepted | Declined) == Accepted(count=None)


def test_the_first_member_with_all_of_its_fields_keeps_its_priority() -> None:
    class Explained(Declined):
        reason: str

    value = {"text": "a", "reason": "b"}
    assert decode(value, Declined | Explained | dict[str, str]) == Declined(text="a")
    assert decode(value, dict[str, str] | Explained) == value


def test_a_member_does_not_receive_the_omitted_fields_of_another() -> None:
    class Paid(pydantic.BaseModel, extra="forbid"):
        kind: Literal["paid"]
        receipt: str | None

    class Failed(pydantic.BaseModel, extra="forbid"):
        kind: Literal["failed"]
        reason: str | None

    result = decode({"item": {"kind": "failed"}}, envelope(Paid | Failed))
    assert result.item == Failed(kind="failed", reason=None)
