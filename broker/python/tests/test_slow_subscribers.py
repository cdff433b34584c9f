"""With `drop_old`, the window bounds how old the records are that a subscriber gets after a pause."""

import felix
import pytest

from real_broker import Broker

WINDOW = 64 << 10


@pytest.mark.parametrize("chosen_by", ["stream", "subscription"])
def test_drop_old_leaves_two_windows_of_old_records(broker: Broker, client: felix.Client, chosen_by: str) -> None:
    gaps: list[felix.Gap] = []
    if chosen_by == "stream":
        broker.admin().create_stream("prices", stream_class="memory", policy="drop_old", window_bytes=WINDOW)
        prices = client.subscribe("prices", on_gap=gaps.append)
    else:
        broker.admin().create_stream("prices", stream_class="memory")
        prices = client.subscribe("prices", policy="drop_old", window_bytes=WINDOW, on_gap=gaps.append)
    publisher = client.publisher("prices")
    for _ in range(100):
        publisher.publish(bytes(WINDOW // 8))
    received = 1
    while prices.receive().offset < 99:
        received += 1
    assert received <= 2 * 8 + 2
    assert sum(gap.lost or 0 for gap in gaps) == 100 - received
