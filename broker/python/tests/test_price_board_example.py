"""The price board in `examples` runs as its first lines say."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice
from pathlib import Path

import felix

from real_broker import Broker, until

PROGRAM = [sys.executable, str(Path(__file__).parents[3] / "examples/price_board.py")]


def environment(broker: Broker) -> dict[str, str]:
    return os.environ | {"FELIX_ADDRESS": broker.address, "FELIX_CA": str(broker.ca_file)}


def run(broker: Broker, *arguments: str) -> None:
    subprocess.run([*PROGRAM, *arguments], env=environment(broker), check=True)


@contextmanager
def board(broker: Broker) -> Iterator[Iterator[str]]:
    """The lines of a running board, which Ctrl-C ends cleanly."""
    # A shell makes its background jobs ignore SIGINT, and the tests may run in one.
    command = ["env", "--default-signal=INT", *PROGRAM, "show"]
    with subprocess.Popen(command, env=environment(broker), stdout=subprocess.PIPE, text=True) as process:
        try:
            yield (line.rstrip() for line in process.stdout or ())
            process.send_signal(signal.SIGINT)
            assert process.wait() == 0
        finally:
            process.kill()


def test_a_late_joiner_gets_the_whole_table_and_then_each_change(broker: Broker, client: felix.Client) -> None:
    broker.admin().create_stream("board", stream_class="durable", compacted=True, retention_bytes=1 << 20)
    prices = {f"item-{number:04}": "1.00" for number in range(1000)}
    with client.publisher("board") as publisher:
        for item, price in prices.items():
            publisher.send(price, key=item)
        publisher.send_deletion("item-0500")
        del prices["item-0500"]
        # Ten items change so often that the history with all the others is removed.
        for update in range(400):
            item = f"item-{update % 10:04}"
            prices[item] = f"{update}.00"
            publisher.send(prices[item], key=item, headers={"padding": bytes(20_000)})
    until(lambda: client.subscribe("board", start=0).receive().offset > 0)
    with board(broker) as lines:
        assert list(islice(lines, 1000)) == ["999 prices", *(f"{item} {price}" for item, price in prices.items())]
        run(broker, "set", "tea", "2.50")
        assert next(lines) == "tea 2.50"
        broker.kill()
        broker.start()
        run(broker, "remove", "item-0999")
        assert next(lines) == "item-0999 is gone"


def test_the_table_is_built_anew_after_a_gap(broker: Broker) -> None:
    admin = broker.admin()
    admin.create_stream("board", stream_class="durable", shards=3, compacted=True)
    run(broker, "set", "beer", "4.20")
    with board(broker) as lines:
        assert list(islice(lines, 2)) == ["1 prices", "beer 4.20"]
        admin.delete_stream("board")
        admin.create_stream("board", stream_class="durable", shards=3, compacted=True)
        assert next(lines) == "beer is gone"
