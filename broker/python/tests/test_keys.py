"""A subscription may ask for keys and prefixes."""

from itertools import islice
from typing import Any

import felix
import pytest

from real_broker import Broker

KEYS = [b"room.7.ann", b"room.70.bob", b"lobby", b"l", b"\xff", None, b"room.7."]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"keys": "lobby"}, [b"lobby"]),
        ({"prefixes": b"room.7."}, [b"room.7.ann", b"room.7."]),
        ({"keys": {"l", b"\xff"}, "prefixes": iter(["room.70"])}, [b"room.70.bob", b"l", b"\xff"]),
    ],
)
def test_only_matching_records_are_delivered(client: felix.Client, options: dict[str, Any], expected: list[bytes]) -> None:
    with client.subscribe("orders", **options) as orders, client.publisher("orders") as publisher:
        for key in KEYS * 2:
            publisher.send("x", key=key)
        assert [record.key for record in islice(orders, 2 * len(expected))] == expected * 2


async def test_tasks_wait_for_their_own_keys(broker: Broker) -> None:
    async with broker.aio_client() as client, client.publisher("orders") as publisher:
        subscriptions = {key: await client.subscribe("orders", keys=[key]) for key in "abc"}
        for key in "cba":
            await publisher.send(key, key=key)
        for key, subscription in subscriptions.items():
            assert (await subscription.receive()).value.decode() == key


def test_wrong_filters_are_explained(client: felix.Client) -> None:
    wrong: list[tuple[dict[str, Any], str]] = [
        ({"keys": []}, "no record would match"),
        ({"keys": 7}, "keys must be bytes or str"),
        ({"prefixes": [7]}, "each of prefixes must be"),
        ({"keys": map(str, range(65))}, "at most 64"),
        ({"prefixes": "x" * 3000}, "shorter prefixes"),
        ({"keys": "a", "name": "billing"}, "take no filter"),
    ]
    for options, message in wrong:
        with pytest.raises((TypeError, ValueError), match=message):
            client.subscribe("orders", **options)
