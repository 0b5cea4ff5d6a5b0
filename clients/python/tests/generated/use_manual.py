"""Runs the worker and the back end of the manual's page on remote steps, and replaces the worker once."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor

import manual
from actors import transcode_task

import apus

URL, TOKEN = os.environ["APUS_NODE"], os.environ["APUS_ACCESS_TOKEN"]
interrupted = apus.Worker(URL, token=TOKEN, drain_timeout=0)


@interrupted.task(transcode_task)
def stop_at_half(job, request):
    # Without an annotation, the input has the task's type.
    assert isinstance(request["file"], apus.Blob)
    job.emit(25, checkpoint=25)
    job.emit(50, checkpoint=50)
    interrupted.stop()
    job.sleep(600)


manual.test_transcode_resumes()
with apus.Client(URL, token=sys.argv[1], timeout=120) as client, ThreadPoolExecutor(1) as pool:
    video = manual.upload(client, "acme", b"frames")
    interrupted.run()
    ended = pool.submit(manual.worker.run)
    try:
        manual.show_progress(video)
        assert manual.download(video) == b"FRAMES"
        assert "abandoned" in [event.type for event in video.stream("progress")]
    finally:
        manual.worker.stop()
        ended.result()
    assert manual.upload(client, "acme", b"").cancel().changed
