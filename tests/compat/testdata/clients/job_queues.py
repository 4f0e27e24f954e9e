"""Helpers of the programs for Celery and RQ. See failover_test.go for the arguments and the protocol."""

import multiprocessing
import os
import select
import sys
import time
from collections.abc import Callable

WAIT_MAX = 180

processes = multiprocessing.get_context("fork")
job_started = processes.Event()
failed_over = processes.Event()


def start_worker(work):
    """Runs work in a new process, whose output stays out of the protocol."""

    def run():
        os.dup2(2, 1)
        work()

    worker = processes.Process(target=run)
    worker.start()
    return worker


def span_failover():
    """Runs as a job until the leader has been replaced."""
    job_started.set()
    return failed_over.wait(3 * WAIT_MAX)


def await_failover(meanwhile: Callable[[], None] = lambda: None) -> None:
    assert job_started.wait(WAIT_MAX), "the long job did not start"
    print("kill", flush=True)
    while not select.select([sys.stdin], [], [], 0.2)[0]:
        meanwhile()
    failed_over.set()


def until(what, condition):
    deadline = time.monotonic() + WAIT_MAX
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.05)


def run_checks(checks):
    try:
        checks()
    finally:
        failed_over.set()
        for worker in processes.active_children():
            worker.kill()
