"""Felix's clients, which fill the panels until they are stopped: load.py ADDRESS CA_FILE TOKEN_FILE."""

import itertools
import math
import sys
import time
from collections.abc import Callable, Iterator
from datetime import timedelta
from functools import partial
from threading import Thread

import felix

SERVER_NAME = "demo.felix.svc"
TICK_SECONDS = 0.1
WAVE_SECONDS = 100
PRICES = 200
COMMIT_EVERY = 100


def paced(per_second: int) -> Iterator[int]:
    """Counts at about this rate. It rises and falls, so that the graphs show whether they follow."""
    numbers = itertools.count()
    while True:
        wave = 1 + math.sin(2 * math.pi * time.time() / WAVE_SECONDS) / 4
        yield from itertools.islice(numbers, round(per_second * TICK_SECONDS * wave))
        time.sleep(TICK_SECONDS - time.time() % TICK_SECONDS)


def publish(client: felix.Client, stream: str, per_second: int, value_bytes: int) -> None:
    with client.publisher(stream) as publisher:
        for number in paced(per_second):
            publisher.send(bytes(value_bytes), key=str(number % PRICES))


def schedule_reminders(client: felix.Client) -> None:
    with client.publisher("reminders") as publisher:
        for number in paced(20):
            publisher.send("call back", id=f"{time.time()}-{number}", deliver_at=timedelta(seconds=60))


def subscribe(client: felix.Client, stream: str) -> None:
    with client.subscribe(stream, on_gap=print) as subscription:
        for _ in subscription:
            pass


def audit(client: felix.Client) -> None:
    with client.subscribe("payments", name="audit", on_gap=print) as subscription:
        for number, _ in enumerate(subscription):
            if number % COMMIT_EVERY == 0:
                subscription.commit()


def work(client: felix.Client, stream: str, group: str) -> None:
    with client.member(stream, group, start="earliest", on_gap=print) as member:
        for job in member:
            job.ack()


def repeat(task: Callable[[], None]) -> None:
    """A task fails while its stream has lost a shard with the node."""
    while True:
        try:
            task()
        except felix.FelixError as error:
            print(error, flush=True)
            time.sleep(1)


def main(address: str, ca_file: str, token_file: str) -> None:
    tasks: list[Callable[[felix.Client], None]] = [
        partial(publish, stream="orders", per_second=200, value_bytes=300),
        partial(subscribe, stream="orders"),
        partial(subscribe, stream="orders"),
        partial(publish, stream="payments", per_second=100, value_bytes=500),
        partial(work, stream="payments", group="billing"),
        audit,
        partial(publish, stream="prices", per_second=50, value_bytes=1000),
        partial(subscribe, stream="prices"),
        schedule_reminders,
        partial(work, stream="reminders", group="mailers"),
    ]
    for task in tasks:
        client = felix.Client(address, ca_file=ca_file, token_file=token_file, server_name=SERVER_NAME)
        Thread(target=repeat, args=[partial(task, client)]).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
