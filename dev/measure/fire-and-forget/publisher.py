"""publisher.py ADDRESS [CA] sends single records until it is killed: to Felix, or without a CA to NATS."""

import asyncio
import sys

import felix

VALUE = b"x" * 256


def to_felix(address: str, ca: str) -> None:
    publisher = felix.Client(address, ca_file=ca).fire_and_forget("logs")
    while True:
        publisher.send(VALUE)


async def to_nats(address: str) -> None:
    import nats  # type: ignore[import-not-found]

    client = await nats.connect(address)
    while True:
        await client.publish("logs", VALUE)


if __name__ == "__main__":
    if len(sys.argv) == 3:
        to_felix(*sys.argv[1:])
    else:
        asyncio.run(to_nats(sys.argv[1]))
