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


def apply(prices: dict[str, str], record: felix.Record) -> str:
    """Updates the table, and returns the item."""
    item = (record.key or b"").decode()
    if record.deletes:
        prices.pop(item, None)
    else:
        prices[item] = record.value.decode()
    return item


def on_gap(gap: felix.Gap) -> None:
    print(gap, file=sys.stderr)
    # Damaged records would be missing in a second reading too.
    if gap.reason != "damaged":
        raise felix.GapError(gap, STREAM)


def show(client: felix.Client) -> None:
    prices: dict[str, str] = {}
    with client.subscribe(STREAM, start="earliest", on_gap=on_gap) as updates:
        # Until it is caught up, the table has outdated prices and lacks items.
        for record in updates.until_caught_up():
            apply(prices, record)
        print(f"{len(prices)} prices", *(f"{item} {price}" for item, price in sorted(prices.items())), sep="\n", flush=True)
        for record in updates:
            item = apply(prices, record)
            print(item, prices.get(item, "is gone"), flush=True)


def main(arguments: list[str]) -> None:
    address = os.environ.get("FELIX_ADDRESS", "localhost:5000")
    with felix.Client(address, ca_file=os.environ.get("FELIX_CA", "felix-data/tls/ca.crt")) as client:
        match arguments:
            case ["set", item, price]:
                client.publisher(STREAM).publish(price, key=item)
            case ["remove", item]:
                client.publisher(STREAM).send_deletion(item).result()
            case ["show"]:
                while True:
                    # After a gap, the table may have items that are gone. So it is built anew.
                    with suppress(felix.GapError):
                        show(client)
            case _:
                sys.exit("usage: price_board.py show | set ITEM PRICE | remove ITEM")


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        main(sys.argv[1:])
