"""Works, watches and publishes until it is killed; see steady_test.go."""
import asyncio
import contextlib
import sys

import nats


async def fetch(js):
    sub = await js.pull_subscribe_bind("python-fetcher", "JOBS")
    while True:
        with contextlib.suppress(asyncio.TimeoutError):
            for m in await sub.fetch(10, timeout=30):
                await m.ack()
                print("fetcher")


async def watch(js):
    async for _ in await (await js.key_value("STATE")).watchall():
        print("watcher")


async def publish(js):
    while True:
        with contextlib.suppress(nats.errors.Error):
            await js.publish("results", timeout=0.5)
            print("publisher")
        await asyncio.sleep(0.05)


async def main():
    nc = await nats.connect(sys.argv[1].split(","), dont_randomize=True, max_reconnect_attempts=-1, reconnect_time_wait=0.05)
    js = nc.jetstream()
    await asyncio.gather(fetch(js), watch(js), publish(js))


asyncio.run(main())
