"""The reuse of the threads of `def` handlers."""

import threading
from contextvars import ContextVar
from queue import SimpleQueue

from apus._threads import Threads, Work


def run_job(threads, handler, cancelled=None):
    outcomes = SimpleQueue()
    threads.start(Work(handler, outcomes.put, cancelled or threading.Event()))
    return outcomes.get(timeout=120)


def test_jobs_share_a_thread_but_no_context_variable():
    tenant = ContextVar("tenant", default=None)

    def handler():
        earlier = tenant.get()
        tenant.set("acme")
        return threading.current_thread(), earlier

    threads = Threads()
    thread, _ = run_job(threads, handler)
    assert run_job(threads, handler) == (thread, None)
    threads.close()
    thread.join(120)
    assert not thread.is_alive()


def test_the_thread_of_a_cancelled_job_is_not_reused():
    threads, cancelled = Threads(), threading.Event()
    cancelled.set()
    first = run_job(threads, threading.current_thread, cancelled)
    assert run_job(threads, threading.current_thread) is not first
    threads.close()


def test_a_busy_thread_delays_no_job_and_ends_after_the_worker():
    threads, gate, outcomes = Threads(), threading.Event(), SimpleQueue()
    threads.start(Work(lambda: gate.wait() and threading.current_thread(), outcomes.put, threading.Event()))
    assert run_job(threads, lambda: 1) == 1
    threads.close()
    gate.set()
    thread = outcomes.get(timeout=120)
    thread.join(120)
    assert not thread.is_alive()
