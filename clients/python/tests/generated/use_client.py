"""Drives a workflow with the client that openapi-python-client has generated."""

import json
import sys
from datetime import UTC, datetime
from io import BytesIO
from itertools import islice
from uuid import uuid4

from actors_client import AuthenticatedClient, Client, models
from actors_client.api.actors import (
    actor_job_beat,
    actor_job_blob,
    actor_job_finish,
    actor_job_start,
    actor_pause,
)
from actors_client.api.class_ import class_call_import, class_call_key_parts, class_call_say_hi_x
from actors_client.api.tasks import task_get, task_list, task_work
from actors_client.api.video import (
    video_await_run,
    video_cancel,
    video_download,
    video_get,
    video_history,
    video_send_reviews,
    video_send_uploads,
    video_start,
    video_stream,
    video_upload,
)
from actors_client.types import File
from servers import wait_until

URL, TOKEN = sys.argv[1:]
client = AuthenticatedClient(URL, TOKEN)

for key, parts in {
    "acme,7": ["acme", "7"],
    "acme/7": ["acme/7"],
    "Smith%2C Å?#+,100%25,": ["Smith, Å?#+", "100%", ""],
}.items():
    assert class_call_key_parts.sync(key, client=client).output == parts

entry = models.CatalogEntry.from_dict(
    {
        "from": "Åsa",
        'größe "XL"': 1.5,
        "addedAt": datetime(2026, 7, 1, 9, tzinfo=UTC).isoformat(),
        "id": str(uuid4()),
        "source": {"link": {"url": "a"}},
        "rating": '18+ "only"',
        "stars": 2,
        "tags": {"a b": 1},
    }
)
assert isinstance(entry.source, models.CatalogSourceLinkCase)
assert class_call_import.sync("a", client=client, body=entry).output == entry
assert class_call_say_hi_x.sync("a", client=client, body=None).output is None

KEY = "acme,cats"
assert video_get.sync(KEY, client=Client(URL)).error.code == "unauthenticated"
assert video_get.sync(KEY, client=client).error.code == "not_found"
started = video_start.sync_detailed(KEY, client=client, body=models.VideoInput(title="Cats"))
assert (started.status_code, started.parsed.key) == (201, ["acme", "cats"])
assert video_await_run.sync(KEY, client=client, timeout_ms=1).status == models.WaitStatus.TIMEDOUT

file = video_upload.sync(KEY, client=client, body=File(BytesIO(b"film")), name="my cats.mp4")
assert file.name == "my cats.mp4"
assert video_download.sync(KEY, file.id, client=client).payload.read() == b"film"
message = models.VideoSendUploadsRequest(body=file)
receipts = [video_send_uploads.sync(KEY, client=client, body=message, idempotency_key="k") for _ in range(2)]
assert receipts[0].id == receipts[1].id
review = models.VideoSendReviewsRequest(body=True, wait=True)
assert video_send_reviews.sync(KEY, client=client, body=review).response == "thanks"

published = video_await_run.sync(KEY, client=client, timeout_ms=120_000).output
assert published == models.VideoPublished(title="Cats", file=file, is_approved=True)
description = video_get.sync(KEY, client=client)
assert (description.run.status, description.state.stage) == ("completed", "uploaded")
assert video_history.sync(KEY, client=client).entries[0].path == "upload"
lines = video_stream.sync(KEY, "progress", client=client).splitlines()
events = [json.loads(line[5:]) for line in lines if line.startswith("data:")]
assert [event["value"] for event in events if event and event.get("type") == "value"] == ["uploaded"]

video_start.sync("dogs", client=client)
assert actor_pause.sync("video", "dogs", client=client).changed
assert video_cancel.sync("dogs", client=client, body=models.VideoCancelRequest(rollback=False)).changed
assert video_await_run.sync("dogs", client=client).error.code == "run_cancelled"

# Perform a remote step as a worker.
video_start.sync("worked", client=client, body=models.VideoInput(title="Remote"))
file = video_upload.sync("worked", client=client, body=File(BytesIO(b"film")))
video_send_uploads.sync("worked", client=client, body=models.VideoSendUploadsRequest(body=file))
# The generated function would wait for the end of the stream.
request = task_work._get_kwargs("caption", body=models.TaskWorkRequest(worker="w-1"))
with client.get_httpx_client().stream(**request) as offers:
    # Without an offer, fail after a few keep-alive comments.
    lines = offers.iter_lines()
    offer = models.WorkEvent.from_dict(
        json.loads(next(line for line in islice(lines, 14) if line.startswith("data:"))[5:])
    )
    actor, lease = (offer.kind, *offer.key), offer.lease
    job = actor_job_start.sync(*actor, client=client, body=models.ActorJobStartRequest(lease)).output
    assert (job.attempt, job.step, models.Blob.from_dict(job.input_)) == (1, "caption", file)
    # The task's queue learns of the start from a message, which can arrive after the response.
    wait_until(lambda: task_get.sync("caption", client=client).running, seconds=120)
    task = task_get.sync("caption", client=client)
    assert (task.running, task.workers[0].name) == (1, "w-1")
    assert task_list.sync(client=client, limit=10).tasks == [task]
read = models.ActorJobBlobRequest(id=file.id, lease=lease, op=models.JobBlobOperation.READ, offset=0)
assert actor_job_blob.sync(*actor, client=client, body=read).output == "ZmlsbQ=="
beat = models.ActorJobBeatRequest(lease, values=["listening"], offset=0)
assert isinstance(actor_job_beat.sync(*actor, client=client, body=beat).output, models.JobReceipt)
finish = models.ActorJobFinishRequest(lease, output=models.VideoCaption(text="words", audio="/w==").to_dict())
assert isinstance(actor_job_finish.sync(*actor, client=client, body=finish).output, models.JobReceipt)
assert actor_job_beat.sync(*actor, client=client, body=beat).error.code == "lost"
assert video_await_run.sync("worked", client=client).output.title == "words"
assert '"listening"' in video_stream.sync("worked", "progress", client=client)
