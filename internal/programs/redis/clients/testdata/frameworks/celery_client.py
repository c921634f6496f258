"""Runs a Celery worker and two sliding-window limiters through Sentinel.

clients_test.go describes the protocol of this program. Each round passes the limiters, has the worker
run one task, and adds another to a queue that is consumed only at the end.
"""

import os
import select
import subprocess
import sys
import time
import uuid

import celery
import kombu.exceptions
import redis
from limits import parse, storage, strategies

ADDRESSES = os.environ["SENTINELS"].split(",")
TOKEN = os.environ["TOKEN"]
SLIDING_WINDOW = """
local now = tonumber(redis.call('time')[1])
redis.call('zremrangebyscore', KEYS[1], '-inf', now - 3600)
if redis.call('zcard', KEYS[1]) >= tonumber(ARGV[1]) then return 0 end
redis.call('zadd', KEYS[1], now, ARGV[2])
redis.call('expire', KEYS[1], 3600)
return 1
"""

url = ";".join(f"sentinel://:{TOKEN}@{address}/1" for address in ADDRESSES)
app = celery.Celery("jobs", broker=url, backend=url)
app.conf.broker_transport_options = app.conf.result_backend_transport_options = {"master_name": "mymaster"}
sentinel = redis.Sentinel([(host, int(port)) for host, port in (a.split(":") for a in ADDRESSES)])
store = sentinel.master_for("mymaster", password=TOKEN, decode_responses=True)


@app.task(name="total")
def total(numbers):
    return sum(numbers)


@app.task(name="report", ignore_result=True)
def report(key):
    store.rpush(key, "done")


def expect(what, got, want):
    if got != want:
        sys.exit(f"{what}: got {got!r}, want {want!r}")


def run():
    chord = celery.chord([total.s([i, i]) for i in range(5)])(total.s())
    expect("chord", chord.get(timeout=150), 20)
    expect("countdown", total.apply_async([[1, 2]], countdown=0.5).get(timeout=60), 3)

    admit = store.register_script(SLIDING_WINDOW)
    windows = storage.RedisStorage("redis://", connection_pool=store.connection_pool)  # the limiter holds it weakly
    limiter = strategies.MovingWindowRateLimiter(windows)

    def hit(user, limit, request):
        return [limiter.hit(parse(f"{limit}/hour"), user), admit([user], [limit, request]) == 1]

    expect("limiters", [hit("ada", 2, i) for i in range(3)], [[True, True], [True, True], [False, False]])
    acknowledged = []
    while not select.select([sys.stdin], [], [], 0)[0]:
        request = str(uuid.uuid4())
        try:
            expect("below the limit", hit("bob", 100000, request), [True, True])
            report.apply_async(["later:" + request], queue="later")
            report.delay("now:" + request)
            if store.blpop("now:" + request, 5):  # as with Redis, a task that was being delivered can be lost
                acknowledged.append(request)
                print("ack", flush=True)
        except (redis.RedisError, kombu.exceptions.OperationalError):
            time.sleep(0.1)
        time.sleep(0.05)

    expect("exhausted limiters", hit("ada", 2, "last"), [False, False])
    expect("forgotten requests", set(acknowledged) - set(store.zrange("bob", 0, -1)), set())
    app.control.add_consumer("later")
    for request in acknowledged:
        expect("queued task", store.blpop("later:" + request, 60), ("later:" + request, "done"))
    print("verified", len(acknowledged))


def main():
    if sys.argv[1:] == ["worker"]:
        app.worker_main(["--quiet", "worker", "--pool=solo", "--without-mingle", "--without-gossip"])
        return
    worker = subprocess.Popen(["setpriv", "--pdeathsig=KILL", sys.executable, "-B", __file__, "worker"])
    try:
        run()
    finally:
        worker.kill()
        worker.wait()


main()
