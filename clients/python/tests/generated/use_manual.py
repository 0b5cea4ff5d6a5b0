"""Runs the worker and the back end of the manual's page on remote steps, and replaces the worker once."""

import signal
import subprocess
import sys

import manual
from actors import transcode_task

import apus

# The workers read their node and token from the environment.
interrupted = apus.Worker(drain_timeout=0)


@interrupted.task(transcode_task)
def stop_at_half(job, request):
    # Without an annotation, the input has the task's type.
    assert isinstance(request["file"], apus.Blob)
    job.emit(25, checkpoint=25)
    job.emit(50, checkpoint=50)
    interrupted.stop()
    job.sleep(600)


manual.test_transcode_resumes()
with apus.Client(token=sys.argv[1], timeout=120) as manual.client:
    video = manual.upload("acme", b"frames")
    interrupted.run()
    worker = subprocess.Popen([sys.executable, "-B", "-m", "apus", "manual.py"])
    try:
        manual.show_progress(video)
        assert manual.download(video) == b"FRAMES"
        assert "abandoned" in [event.type for event in video.stream("progress")]
    finally:
        worker.send_signal(signal.SIGTERM)
        assert worker.wait() == 0
    assert manual.upload("acme", b"").cancel().changed
