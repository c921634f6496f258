"""Runs RQ jobs through Sentinel. RQ keeps the results of each job in a stream."""

import datetime
import os
import sys
import time

import redis
from rq import Queue, Retry, Worker
from rq.scheduler import RQScheduler

addresses = [address.split(":") for address in os.environ["SENTINELS"].split(",")]
sentinel = redis.Sentinel([(host, int(port)) for host, port in addresses])
store = sentinel.master_for("mymaster", password=os.environ["TOKEN"], db=2)


def expect(what, got, want):
    if got != want:
        sys.exit(f"{what}: got {got!r}, want {want!r}")


def work(queue):
    worker = Worker([queue], connection=store)
    expect("the worker's address", worker.ip_address.startswith("127."), True)
    worker.work(burst=True, logging_level="CRITICAL")


def main():
    queue = Queue(connection=store)
    products = [queue.enqueue("operator.mul", n, 2) for n in range(30)]
    dependent = queue.enqueue("operator.add", 1, 2, depends_on=products[-1])
    failing = queue.enqueue("operator.truediv", 1, 0, retry=Retry(max=2))
    later = queue.enqueue_in(datetime.timedelta(seconds=1), "operator.neg", 7)
    work(queue)
    expect("results", [job.return_value() for job in products], [2 * n for n in range(30)])
    expect("the dependent job", dependent.return_value(), 3)
    expect("failed jobs", queue.failed_job_registry.get_job_ids(), [failing.id])
    failing.requeue()
    work(queue)
    expect("kept failures", ["ZeroDivisionError" in result.exc_string for result in failing.results()], [True, True])

    time.sleep(2)
    master = redis.Redis(*sentinel.discover_master("mymaster"), password=os.environ["TOKEN"], db=2)
    scheduler = RQScheduler([queue], connection=master)  # this version cannot copy a Sentinel connection
    scheduler.acquire_locks()
    scheduler.enqueue_scheduled_jobs()
    work(queue)
    expect("the scheduled job", later.return_value(), -7)
    print("verified")


main()
