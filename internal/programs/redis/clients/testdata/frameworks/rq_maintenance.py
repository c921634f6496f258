"""Runs the maintenance calls of RQ on JOBS kept jobs. It uses the first of SERVERS."""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import redis
from rq import Queue
from rq.registry import clean_registries
from rq.scheduler import RQScheduler

JOBS = int(os.environ["JOBS"])
host, port = os.environ["SERVERS"].split(",")[0].split(":")
store = redis.Redis(host, int(port), db=2)
queue = Queue(connection=store)
IDS = [f"job-{n}" for n in range(JOBS)]


def expect(what, got, want):
    if got != want:
        sys.exit(f"{what}: got {got!r}, want {want!r}")


def timed(name, call):
    began = time.time()
    result = call()
    print(f"{name} took {(time.time() - began) * 1000:.0f} ms", flush=True)
    return result


def register(registry, score):
    """Moves all jobs from the queue to a registry."""
    store.delete(queue.key)
    for first in range(0, JOBS, 1000):
        store.zadd(registry.key, dict.fromkeys(IDS[first : first + 1000], score))


def promote():
    scheduler = RQScheduler([queue], connection=store)
    scheduler.acquire_locks()
    while queue.scheduled_job_registry.count:
        scheduler.enqueue_scheduled_jobs()


def retry_all():
    """Requeues job by job, as `rq requeue --all` does, but from several threads."""
    registry = queue.failed_job_registry
    with ThreadPoolExecutor(16) as threads:
        list(threads.map(registry.requeue, registry.get_job_ids()))


def main():
    fields = queue.create_job("operator.mul", args=(6, 7)).to_dict()
    for first in range(0, JOBS, 500):
        with store.pipeline() as pipeline:
            for job_id in IDS[first : first + 500]:
                pipeline.hset(f"rq:job:{job_id}", mapping=fields)
            pipeline.execute()

    register(queue.finished_job_registry, 1)
    timed("clean", lambda: clean_registries(queue))
    expect("finished jobs", store.zcard(queue.finished_job_registry.key), 0)

    register(queue.scheduled_job_registry, 1)
    timed("promote", promote)
    expect("promoted jobs", queue.count, JOBS)

    register(queue.failed_job_registry, "+inf")
    timed("requeue", retry_all)
    expect("requeued jobs", (queue.count, queue.failed_job_registry.count), (JOBS, 0))

    timed("empty and delete", lambda: queue.delete(delete_jobs=True))
    expect("remaining jobs", store.keys("rq:job:*"), [])
    print("verified")


main()
