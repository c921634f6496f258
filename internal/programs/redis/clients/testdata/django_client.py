"""Exercises Django's cache and sessions (django-redis), redis-py and limits.

clients_test.go describes the protocol of this program.
"""

import os
import select
import sys
import time

import django
import redis
from django.conf import settings
from django_redis.exceptions import ConnectionInterrupted
from redis.sentinel import SentinelConnectionPool

TOKEN = os.environ.get("TOKEN") or None
TLS = {"ssl": True, "ssl_ca_certs": os.environ["CA_FILE"]} if os.environ.get("CA_FILE") else {}
SENTINELS = [(host, int(port)) for host, port in (a.split(":") for a in os.environ["SENTINELS"].split(","))]


class Pool(SentinelConnectionPool):
    """Selects TLS by keyword, since a rediss:// URL would bypass Sentinel in this redis-py."""

    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs, **TLS)


def expect(what, got, want):
    if got != want:
        sys.exit(f"{what}: got {got!r}, want {want!r}")


def configure():
    settings.configure(
        SECRET_KEY="test",
        DJANGO_REDIS_CONNECTION_FACTORY="django_redis.pool.SentinelConnectionFactory",
        CACHES={
            "default": {
                "BACKEND": "django_redis.cache.RedisCache",
                "LOCATION": "redis://mymaster/0",
                "KEY_PREFIX": "django",
                "TIMEOUT": 3600,
                "OPTIONS": {
                    "SENTINELS": SENTINELS,
                    "SENTINEL_KWARGS": dict(TLS),
                    "PASSWORD": TOKEN,
                    "CONNECTION_POOL_CLASS": "__main__.Pool",
                },
            }
        },
    )
    django.setup()


def check_features(cache):
    from django.contrib.sessions.backends.cache import SessionStore
    from limits import parse, storage, strategies

    cache.set_many({"a": {"x": 1}, "n": 1})
    expect("get_many", dict(cache.get_many(["a", "n", "none"])), {"a": {"x": 1}, "n": 1})
    expect("add", (cache.add("a", 2), cache.add("b", 2)), (False, True))
    expect("incr", cache.incr("n", 5), 6)
    expect("touch", (cache.touch("a", None), cache.ttl("a")), (True, None))
    expect("delete_pattern", cache.delete_pattern("[ab]"), 2)

    with cache.lock("lock", timeout=3600) as lock:
        expect("second holder", cache.lock("lock").acquire(blocking=False), False)
        expect("extend", lock.extend(10), True)
    expect("released lock", cache.lock("lock").acquire(blocking=False), True)

    session = SessionStore()
    session["user"] = "ada"
    session.save()
    expect("session", SessionStore(session.session_key)["user"], "ada")

    pool = cache.client.get_client().connection_pool
    counters = storage.RedisStorage("redis://", connection_pool=pool)  # the limiter holds it weakly
    limiter = strategies.FixedWindowRateLimiter(counters)
    expect("rate limiter", [limiter.hit(parse("2/hour"), "user") for _ in range(3)], [True, True, False])


def main():
    configure()
    from django.core.cache import cache

    check_features(cache)
    acknowledged, i = [], 0
    while not select.select([sys.stdin], [], [], 0)[0]:
        i += 1
        try:
            cache.set(f"item:{i}", {"number": i})
            acknowledged.append(i)
            print("ack", flush=True)
        except (redis.RedisError, ConnectionInterrupted):
            pass
        time.sleep(0.01)
    for i in acknowledged:
        expect(f"item {i}", cache.get(f"item:{i}"), {"number": i})
    print("verified", len(acknowledged))


main()
