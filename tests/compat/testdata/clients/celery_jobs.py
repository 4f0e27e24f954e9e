"""Checks that Celery completes immediate, delayed, retried and grouped tasks before and after a failover."""

import sys
import time

from celery import Celery, chord
from job_queues import WAIT_MAX, await_failover, processes, run_checks, span_failover, start_worker, until
from kombu.exceptions import OperationalError

URL = ";".join(f"sentinel://{address}" for address in sys.argv[5].split(","))
last_sent = processes.RawValue("q", 0)  # when the last heartbeat that has run was sent

app = Celery("compat", broker=URL, backend=URL)
app.conf.broker_transport_options = app.conf.result_backend_transport_options = {"master_name": "kahuna"}
app.conf.broker_channel_error_retry = True
app.conf.worker_proc_alive_timeout = WAIT_MAX
long_task = app.task(span_failover, name="long")


@app.task
def double(n):
    return 2 * n


@app.task
def total(numbers):
    return sum(numbers)


@app.task(bind=True)
def flaky(self):
    if self.request.retries == 0:
        raise self.retry(countdown=0)
    # Celery queues this attempt before it stores the state of the first one, which could then overwrite the result.
    until("the state of the first attempt", lambda: self.AsyncResult(self.request.id).state == "RETRY")
    return self.request.retries


@app.task(ignore_result=True)
def heartbeat(sent: int) -> None:
    last_sent.value = sent


class Heartbeats:
    """Sends tasks to a worker of their own, which it restarts as the guide advises."""

    def __init__(self) -> None:
        self.worker = consume("heartbeats")

    def send(self) -> None:
        if not self.worker.is_alive():
            print("error celery the worker has exited", flush=True)
            self.worker = consume("heartbeats")
        try:
            heartbeat.apply_async([int(time.time() * 1000)], queue="heartbeats")
        except OperationalError as error:
            print("error celery", repr(error), flush=True)
        print("ok celery", last_sent.value, flush=True)


def consume(queue):
    options = ["--queues", queue, "--hostname", queue, "--concurrency=2", "--without-mingle", "--loglevel=error"]
    return start_worker(lambda: app.worker_main(["--quiet", "worker", *options]))


def value_of(result):
    try:
        until(result.id, result.ready)  # get() alone can miss a result that is published while it reconnects.
    except AssertionError as timeout:
        timeout.add_note(f"its state is {result.state}")
        raise
    return result.get()


def run_tasks():
    results = [
        double.delay(1),
        double.apply_async([2], countdown=0.2),
        flaky.delay(),
        chord(double.s(n) for n in range(5))(total.s()),
    ]
    values = [value_of(result) for result in results]
    assert values == [2, 4, 1, 20], values


def checks():
    consume("celery")
    run_tasks()
    backlog = [double.apply_async([n], queue="backlog") for n in range(10)]
    running = long_task.delay()
    await_failover(Heartbeats().send)
    assert value_of(running)
    run_tasks()
    consume("backlog")
    values = [value_of(result) for result in backlog]
    assert values == list(range(0, 20, 2)), values


run_checks(checks)
