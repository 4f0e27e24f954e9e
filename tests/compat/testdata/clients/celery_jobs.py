"""Checks that Celery completes immediate, delayed, retried and grouped tasks before and after a failover."""

from celery import Celery, chord
from job_queues import URL, WAIT_MAX, await_failover, run_checks, span_failover, start_worker, until

app = Celery("compat", broker=URL, backend=URL)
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
    return self.request.retries


def consume(queue):
    options = ["--queues", queue, "--hostname", queue, "--concurrency=2", "--without-mingle", "--loglevel=error"]
    start_worker(lambda: app.worker_main(["--quiet", "worker", *options]))


def value_of(result):
    until(result.id, result.ready)  # get() alone can miss a result that is published while it reconnects.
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
    await_failover()
    assert value_of(running)
    run_tasks()
    consume("backlog")
    values = [value_of(result) for result in backlog]
    assert values == list(range(0, 20, 2)), values


run_checks(checks)
