"""Uses the module from `apus types --python`. The tests check this program with mypy, and run it."""

import asyncio
import sys
from datetime import UTC, datetime
from typing import TYPE_CHECKING, assert_type
from uuid import uuid4

from actors import (
    CatalogEntry,
    ClassActor,
    VideoActor,
    VideoCaption,
    VideoPublished,
    caption_task,
    n_1_clean_up_task,
)

import apus

URL, TOKEN = sys.argv[1:]
ENTRY: CatalogEntry = {
    "from": "Åsa",
    'größe "XL"': 1.5,
    "addedAt": datetime(2026, 7, 1, 9, tzinfo=UTC),
    "id": uuid4(),
    "source": {"pages": {"_0": 1, "_1": 2}},
    "rating": '18+ "only"',
    "stars": 2,
    "tags": {"a b": 1},
    "contents": {"title": "a", "sections": [{"title": "b", "sections": []}]},
}


def use_catalog(client: apus.Client) -> None:
    catalog = ClassActor(client, ["a,b", "c/d"])
    with catalog.subscribe_added() as events:
        assert assert_type(catalog.call_import(ENTRY, idempotency_key="first"), CatalogEntry) == ENTRY
        assert next(events).value["addedAt"] == ENTRY["addedAt"]
    assert catalog.state()["entries"] == [ENTRY]
    assert assert_type(catalog.call_key_parts(), list[str]) == ["a,b", "c/d"]
    assert assert_type(catalog.call_key_parts_2(timeout=120), int) == 2
    assert (catalog.call_say_hi_x("hi"), catalog.call_say_hi_x(None)) == ("hi", None)
    assert catalog.call_u641c_u7d22() == "found"
    assert assert_type(list(catalog.call_spell("ab")), list[str]) == ["a", "b"]
    catalog.call_clear()
    assert catalog.state() == {"entries": []}
    assert assert_type(catalog.describe(timeout=120), apus.ActorInfo).key == catalog.key
    catalog.destroy()
    if TYPE_CHECKING:
        # In strict mode, mypy fails if it does not find these errors.
        catalog.call_import({**ENTRY, "stars": 3})  # type: ignore[typeddict-item]
        catalog.call_import()  # type: ignore[call-arg]
        catalog.call_clear(1)  # type: ignore[call-arg]
        catalog.call_export()  # type: ignore[attr-defined]
        VideoActor(client, "a").create({"title": 1})  # type: ignore[arg-type]
        catalog.cancel(rollback="yes")  # type: ignore[arg-type]
        assert_type(next(VideoActor(client, "a").stream_progress(start="latest").values()), str)
        assert_type(next(catalog.stream("other", returns=int).values()), int)


def check_handlers(worker: apus.Worker) -> None:
    def wrong_input(job: apus.Job, file: str) -> VideoCaption:
        return {"text": file, "audio": b""}

    def wrong_output(job: apus.Job, file: apus.Blob) -> str:
        return file.id

    async def wrong_job(job: apus.Job, file: apus.Blob) -> VideoCaption:
        return {"text": file.id, "audio": b""}

    worker.task(caption_task)(wrong_input)  # type: ignore[arg-type]
    worker.task(caption_task)(wrong_output)  # type: ignore[arg-type]
    worker.task(caption_task)(wrong_job)  # type: ignore[arg-type]


async def run_remote_step(client: apus.AsyncClient) -> None:
    worker = apus.Worker(URL, token=TOKEN)

    @worker.task(caption_task, slots=2)
    async def caption(job: apus.AsyncJob, file: apus.Blob) -> VideoCaption:
        await job.emit("listening")
        return {"text": (await job.blobs.read(file)).decode(), "audio": b"\xff"}

    @worker.task(n_1_clean_up_task)
    def clean_up(job: apus.Job, nothing: None) -> None:
        pass

    serving = asyncio.create_task(worker.serve())
    video = VideoActor(client, "remote")
    await video.create({"title": "Remote"})
    file = await video.blobs.store(b"words")
    await video.send_uploads(file)
    values = assert_type([value async for value in video.stream_progress().values()], list[str])
    assert values == ["uploaded", "listening"]
    assert await video.result() == {"title": "words", "file": file, "isApproved": True}
    assert not assert_type(await video.cancel(), apus.CommandResult).changed
    worker.stop()
    await serving


async def run_workflow() -> None:
    async with apus.AsyncClient(URL, token=TOKEN, timeout=120) as client:
        video = VideoActor(client, "typed")
        await video.create({"title": "Cats"})
        file = await video.blobs.store(b"film")
        assert_type(await video.send_uploads(file, priority=1), int)
        assert assert_type(await video.request_reviews(True), str) == "thanks"
        published = assert_type(await video.result(timeout=120), VideoPublished)
        assert published == {"title": "Cats", "file": file, "isApproved": True}
        assert (await video.state())["stage"] == "uploaded"
        assert [letter async for letter in ClassActor(client, "a").call_spell("ab")] == ["a", "b"]
        await run_remote_step(client)


with apus.Client(URL, token=TOKEN, timeout=120) as blocking:
    use_catalog(blocking)
asyncio.run(run_workflow())
