"""Processes the orders of each customer in order. Needs: pip install nats-py"""
import asyncio

import nats
from nats.errors import TimeoutError
from nats.js.api import ConsumerConfig


async def main():
    nc = await nats.connect(ping_interval=5)
    js = nc.jetstream()
    await js.add_consumer(
        "ORDERS",
        ConsumerConfig(durable_name="shipping", metadata={"weir.order_by": "subject:2"}),
    )
    worker = await js.pull_subscribe_bind("shipping", stream="ORDERS")
    while True:
        try:
            [order] = await worker.fetch(1)
        except TimeoutError:  # there is none yet
            continue
        print(f"{order.subject}: {order.data.decode()}", flush=True)
        await order.ack()  # the customer's next order can be delivered


asyncio.run(main())
