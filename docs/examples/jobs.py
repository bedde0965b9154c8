"""A worker for the stream JOBS of ../queues.md. Put your code into work. Needs: pip install nats-py"""
import asyncio
import json
import os
import signal
import socket

import nats
from nats.js.api import ConsumerConfig
from nats.js.errors import NotFoundError

AT_ONCE = 4


class Permanent(Exception):
    """A failure that no retry can cure."""


async def work(data):
    """Does one job. Run code that blocks with asyncio.to_thread, or the job is not kept alive."""
    try:
        job = json.loads(data)
    except ValueError as error:
        raise Permanent(f"permanent: {error}") from error
    if job.get("fail"):
        raise RuntimeError("the service is down")
    await asyncio.sleep(job.get("seconds", 0))


async def keep_alive(job):
    """Keeps a long job with this worker."""
    while True:
        await asyncio.sleep(2)
        await job.in_progress()


async def run(nc, job):
    """Does a job, and tells the server how it has ended."""
    progress = asyncio.create_task(keep_alive(job))
    try:
        await asyncio.wait_for(work(job.data), 3600)
        print(f"{job.subject}: done", flush=True)
        answer = "+ACK"
    except Exception as error:
        reason = str(error) or type(error).__name__
        print(f"{job.subject}: failed: {reason}", flush=True)
        if isinstance(error, Permanent):
            answer = "+TERM " + reason
        else:
            answer = "-NAK " + json.dumps({"reason": reason})
    finally:
        progress.cancel()
    await nc.publish(job.reply, answer.encode())  # job.nak and job.term take no reason


async def take_jobs(nc, stopping):
    """Runs one job after the other. It asks only when it is free, so a stop leaves none behind."""
    jobs = await nc.jetstream().pull_subscribe_bind("workers", stream="JOBS")
    while not stopping.is_set() and not nc.is_closed:
        try:
            [job] = await jobs.fetch(1, timeout=2)
            await run(nc, job)
        except asyncio.TimeoutError:  # there is none yet
            pass
        except nats.errors.Error as error:
            print(error, flush=True)
            await asyncio.sleep(1)


async def main():
    stopping = asyncio.Event()
    for number in signal.SIGTERM, signal.SIGINT:
        signal.signal(number, lambda *_: stopping.set())
    name = f"worker-{socket.gethostname()}-{os.getpid()}"
    servers = os.environ.get("NATS_URL", "nats://127.0.0.1:4222").split(",")
    nc = await nats.connect(servers, name=name, max_reconnect_attempts=-1, ping_interval=5)
    options = {
        "weir.worker_in_flight": str(AT_ONCE),
        "weir.ack_wait_after_disconnect": "5s",
        "weir.retry_after": "1s,30s,10m",
        "weir.fair_by": "subject:2",
        "weir.dead_letter": "dead.jobs",
    }
    config = ConsumerConfig(durable_name="workers", filter_subject="jobs.>", ack_wait=30, max_deliver=5, metadata=options)
    try:
        await nc.jetstream().consumer_info("JOBS", "workers")  # one that exists stays as it is
    except NotFoundError:
        await nc.jetstream().add_consumer("JOBS", config)
    print(name, "is ready", flush=True)
    await asyncio.gather(*(take_jobs(nc, stopping) for _ in range(AT_ONCE)))
    await nc.flush()
    await nc.close()


asyncio.run(main())
