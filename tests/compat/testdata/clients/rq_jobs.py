"""Checks that RQ completes immediate, retried and dependent jobs before and after a failover."""

import operator
import sys

from job_queues import WAIT_MAX, await_failover, run_checks, span_failover, start_worker, until
from redis import Redis
from rq import Queue, Retry, Worker, get_current_job

URL = f"redis://{sys.argv[1]}"
connection = Redis.from_url(URL, socket_timeout=WAIT_MAX)
queue = Queue("default", connection=connection, default_timeout=-1)
backlog = Queue("backlog", connection=connection, default_timeout=-1)


def flaky():
    if get_current_job().retries_left:
        raise ValueError("the first attempt fails")
    return "retried"


def consume(name):
    # A worker exits if the failover interrupts the heartbeat of a running job.
    options = {"connection": Redis.from_url(URL), "job_monitoring_interval": 3600}
    start_worker(lambda: Worker([name], **options).work(logging_level="CRITICAL"))


def value_of(job):
    until(job.description, lambda: job.is_finished)
    return job.return_value()


def run_jobs():
    first = queue.enqueue(operator.mul, 2, 1)
    jobs = [first, queue.enqueue("__main__.flaky", retry=Retry(1)), queue.enqueue(operator.mul, 2, 2, depends_on=first)]
    values = [value_of(job) for job in jobs]
    assert values == [2, "retried", 4], values


def checks():
    consume("default")
    run_jobs()
    waiting = [backlog.enqueue(operator.mul, 2, n) for n in range(5)]
    running = queue.enqueue(span_failover)
    await_failover()
    assert value_of(running)
    run_jobs()
    consume("backlog")
    values = [value_of(job) for job in waiting]
    assert values == [0, 2, 4, 6, 8], values


run_checks(checks)
