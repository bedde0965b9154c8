"""Works, watches and publishes until it is killed; see steady_test.go."""
import asyncio
import contextlib
import os
import sys
import time

import nats


async def fetch(js):
    sub = await js.pull_subscribe_bind("python-fetcher", "JOBS")
    while True:
        before = sub.delivered
        began = time.monotonic()
        batch = []
        with contextlib.suppress(asyncio.TimeoutError):
            batch = await sub.fetch(10, timeout=30)
        has_two_statuses = not batch and sub.delivered - before >= 2  # a fetch sends two pulls
        if has_two_statuses and time.monotonic() - began > 29:
            print("the fetch has waited after the end of its pulls")
        for m in batch:
            await m.ack()
            print("fetcher", m.data.decode())


async def watch(js):
    async for entry in await (await js.key_value("STATE")).watchall():
        if entry:
            print("watcher", entry.value.decode())


async def read_in_order(js):
    if os.environ.get("PLANNED"):
        async for m in (await js.subscribe("jobs", ordered_consumer=True)).messages:
            print("ordered", m.data.decode())


async def publish(js):
    while True:
        with contextlib.suppress(nats.errors.Error):
            await js.publish("results", timeout=0.5)
            print("publisher")
        await asyncio.sleep(0.05)


async def main():
    nc = await nats.connect(sys.argv[1].split(","), dont_randomize=True, max_reconnect_attempts=-1, reconnect_time_wait=0.05)
    js = nc.jetstream()
    await asyncio.gather(fetch(js), watch(js), read_in_order(js), publish(js))


asyncio.run(main())
