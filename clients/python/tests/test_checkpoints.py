"""A checkpoint that is read as the type that was saved has the saved values."""

import dataclasses
import json
import random
from datetime import UTC, datetime
from typing import Annotated, Any, Literal

import pydantic
import pytest
from pydantic import AliasChoices, AliasPath, BaseModel, Field, Json

from apus._codec import decode, decode_checkpoint, encode, encode_checkpoint, parse

# Each type with a value in the form that its validation accepts.
SAMPLES: list[tuple[Any, object]] = [
    (int, 700),
    (list[int], [1, 2]),
    (bytes, b"text"),
    (bytes, b"\xff"),
    (datetime, datetime(2026, 7, 1, tzinfo=UTC)),
    (Json[list[int]], "[1]"),
    (Json[datetime], '"2026-07-01T00:00:00Z"'),
    (Json[Any], '"7"'),
    (Json[Any], "null"),
    (list[Json[Any]], ['{"a": 1}', '"b"']),
]


class Computed(BaseModel):
    @pydantic.computed_field(alias="percentDone")
    def percent(self) -> int:
        return 50


class Initialized(Computed):
    def __init__(self, **members: Any) -> None:
        super().__init__(**members)


class Progress(BaseModel):
    rows_done: int = Field(0, serialization_alias="rowsDone")


def restored(saved: object, target: Any = None) -> Any:
    return decode_checkpoint(parse(encode_checkpoint(saved)), target or type(saved))


def random_model(choices: random.Random, depth: int) -> BaseModel:
    config = {
        "extra": choices.choice(["ignore", "forbid", "allow"]),
        "validate_by_alias": choices.random() < 0.8,
    }
    fields: dict[str, Any] = {}
    members: dict[str, Any] = {}
    for name in "abc":
        annotation, value = choices.choice(SAMPLES)
        if depth > 0 and choices.random() < 0.4:
            inner = random_model(choices, depth - 1)
            annotation, value = choices.choice([(type(inner) | int, inner), (list[type(inner)], [inner])])
        alias, member = choices.choice(
            [
                (None, {name: value}),
                (f"{name}In", {f"{name}In": value}),
                (AliasChoices(f"{name}1", f"{name}2"), {f"{name}2": value}),
                (AliasPath(name, 1), {name: [None, value]}),
                (AliasPath(f"{name}Outer", "inner"), {f"{name}Outer": {"inner": value}}),
            ]
        )
        written = choices.choice([None, f"{name}Out"])
        default = choices.choice([..., None])
        fields[name] = (annotation, Field(default, validation_alias=alias, serialization_alias=written))
        members |= member if config["validate_by_alias"] else {name: value}
    base = choices.choice([BaseModel, Computed, Initialized])
    return pydantic.create_model("Model", __base__=base, __cls_kwargs__=config, **fields)(**members)


@pytest.mark.parametrize("seed", range(150))
def test_a_generated_model_is_restored(seed: int) -> None:
    saved = random_model(random.Random(seed), depth=2)
    assert restored(saved) == saved


def test_the_stored_form_and_the_rules_for_results_are_unchanged() -> None:
    class Report(Progress, Computed, extra="forbid"):
        pages: Json[list[int]]

    saved = Report(rows_done=700, pages="[1]")
    stored = {"rowsDone": 700, "pages": [1], "percentDone": 50}
    assert parse(encode_checkpoint(saved)) == parse(encode(saved)) == stored
    assert decode_checkpoint(stored, Report) == saved
    assert decode_checkpoint({"rows_done": 700, "pages": "[1]"}, Report) == saved
    assert decode(stored, Progress).rows_done == 0
    with pytest.raises(ValueError, match="unknown"):
        decode_checkpoint(stored | {"unknown": 1}, Report)


def test_strict_fields_can_exchange_their_names() -> None:
    class Swapped(Computed, strict=True, extra="forbid"):
        start: tuple[int, int] = Field(serialization_alias="end")
        end: tuple[int, int] = Field(serialization_alias="start")

    saved = Swapped(start=(1, 2), end=(3, 4))
    assert restored(saved) == saved


def test_the_tag_of_a_union_can_have_an_alias() -> None:
    class Copying(Progress):
        phase: Literal["copy"] = Field("copy", serialization_alias="Phase")

    class Checking(BaseModel):
        phase: Literal["check"] = Field("check", serialization_alias="Phase")
        checked: int = Field(0, serialization_alias="rowsDone")

    class Work(BaseModel):
        phases: list[Annotated[Copying | Checking, Field(discriminator="phase")]]

    class InitializedWork(Work, Initialized):
        pass

    for target in (Work, InitializedWork):
        saved = target(phases=[Copying(rows_done=1), Checking(checked=2)])
        assert restored(saved) == saved


def test_a_union_chooses_its_member_by_the_written_names() -> None:
    class Listing(BaseModel):
        page: int = 0

    assert restored(Progress(rows_done=7), Listing | Progress) == Progress(rows_done=7)


def test_dataclasses_are_restored() -> None:
    @pydantic.dataclasses.dataclass(config={"extra": "forbid"})
    class Part:
        rows_done: int = Field(0, serialization_alias="rowsDone")

        @pydantic.computed_field
        def percent(self) -> int:
            return 50

    @dataclasses.dataclass
    class Work:
        part: Part
        page: int = dataclasses.field(default=0, init=False)
        derived: Any = dataclasses.field(default=(1, 2), init=False)

    saved = Work(Part(rows_done=7))
    saved.page = 3
    assert restored(saved) == saved


def test_a_model_that_restores_itself_keeps_working() -> None:
    class Validating(Progress):
        @pydantic.model_validator(mode="before")
        @classmethod
        def rename(cls, members: Any) -> Any:
            return {"rows_done": members["rowsDone"]}

    class Initializing(Progress):
        def __init__(self, **members: Any) -> None:
            super().__init__(rows_done=members["rowsDone"])

    class Parsing(Progress):
        @classmethod
        def model_validate_json(cls, text: str) -> Any:
            return cls(rows_done=json.loads(text)["rowsDone"] + 1)

    class Dumping(BaseModel):
        content: Json[Any]

        def model_dump(self, **options: Any) -> Any:
            return super().model_dump(round_trip=True, **options)

    for saved in (Validating(rowsDone=7), Initializing(rowsDone=7), Dumping(content="[1]")):
        assert restored(saved) == saved
    assert restored(Parsing(rows_done=7)).rows_done == 8


def test_an_initializer_receives_the_python_names_of_a_dataclass() -> None:
    @dataclasses.dataclass
    class Part:
        rows_done: int = dataclasses.field(metadata={"json": "rowsDone"})

    class Work(Initialized):
        part: Part

    assert restored(Work(part=Part(7))) == Work(part=Part(7))


@pytest.mark.parametrize(
    ("union", "value"),
    [
        (dict[str, Any] | Progress, {"rowsDone": 3}),
        (Progress | dict[str, int], {"rowsDone": 3, "other": 1}),
        (Progress | dict[str, str], Progress(rows_done=3)),
        (Progress | dict[str, Any], Progress(rows_done=3)),
    ],
)
def test_a_custom_init_keeps_the_keys_of_a_dictionary_in_a_union(union: Any, value: object) -> None:
    model = pydantic.create_model("Saved", __base__=Initialized, item=(union, ...), again=(union, ...))
    saved = model(item=value, again=value)
    assert restored(saved) == saved
