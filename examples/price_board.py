"""A price board. However late it starts, it first prints the price of every item, and then each change.

pip install ./broker/python
felix streams create board --class durable --compacted
python examples/price_board.py set beer 4.20
python examples/price_board.py show &
python examples/price_board.py set tea 2.50
python examples/price_board.py remove beer
"""

import os
import sys
from contextlib import suppress

import felix

STREAM = "board"


def show(client: felix.Client) -> None:
    with client.table(STREAM) as board:
        prices, changes = board.watch()
        print(f"{len(prices)} prices", flush=True)
        for item, price in prices.items():
            print(item.decode(), price.decode(), flush=True)
        for change in changes:
            print(change.key.decode(), "is gone" if change.value is None else change.value.decode(), flush=True)


def main(arguments: list[str]) -> None:
    address = os.environ.get("FELIX_ADDRESS", "localhost:5000")
    with felix.Client(address, ca_file=os.environ.get("FELIX_CA", "felix-data/tls/ca.crt")) as client:
        match arguments:
            case ["set", item, price]:
                client.publisher(STREAM).publish(price, key=item)
            case ["remove", item]:
                client.publisher(STREAM).send_deletion(item).result()
            case ["show"]:
                show(client)
            case _:
                sys.exit("usage: price_board.py show | set ITEM PRICE | remove ITEM")


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        main(sys.argv[1:])
