"""Django's Redis cache in database 1, beside another cache in database 0."""

from concurrent.futures import ThreadPoolExecutor

import django
from django.conf import settings
from django.core.cache import cache, caches
from support import URL, eventually, expect


def main() -> None:
    backend = "django.core.cache.backends.redis.RedisCache"
    locations = {"default": f"{URL}/1", "other": f"{URL}/0"}
    settings.configure(CACHES={name: {"BACKEND": backend, "LOCATION": url} for name, url in locations.items()})
    other = caches["other"]
    other.set("page:0", "other")

    pages = {f"page:{n}": {"title": f"Page {n}", "body": bytes(range(n))} for n in range(50)}
    expect(cache.set_many(pages), [])
    expect(cache.get_many([*pages, "missing"]), pages)
    expect(other.get_many(pages), {"page:0": "other"})
    cache.delete_many(list(pages)[1:])
    expect(list(cache.get_many(pages)), ["page:0"])

    expect((cache.add("hits", 0), cache.add("hits", 7)), (True, False))
    with ThreadPoolExecutor(4) as threads:
        expect(sorted(threads.map(lambda _: cache.incr("hits"), range(100))), list(range(1, 101)))
    expect(cache.decr("hits", 10), 90)

    cache.set_many({"brief": 1, "kept": 2}, timeout=3)
    expect(cache.touch("kept", None), True)
    eventually(lambda: cache.get_many(["brief", "kept"]), {"kept": 2})

    cache.clear()
    expect((cache.get_many(["page:0", "hits", "kept"]), other.get("page:0")), ({}, "other"))
    print(f"passed: Django {django.__version__}")
