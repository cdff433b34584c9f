"""`Admin` declares groups, changes their settings, and moves them to offsets."""

from dataclasses import replace
from datetime import datetime, timedelta, timezone
from typing import Any

import felix
import pytest

from real_broker import Broker


def test_a_group_is_declared_changed_and_moved(broker: Broker, client: felix.Client) -> None:
    admin = broker.admin()
    admin.create_stream("dead")
    publisher = client.publisher("orders")
    for value in "abc":
        publisher.publish(value)

    created = admin.create_group("orders", "payers", offsets={0: 1}, dead_letters="dead", backoff_first=0.5)
    assert (created.declared, created.max_attempts, created.backoff_first) == (True, 5, timedelta(seconds=0.5))
    assert admin.create_group("orders", "payers", dead_letters="dead") == created
    assert [(group.lag, group.settings) for group in admin.groups("orders")] == [(2, created)]
    with pytest.raises(felix.FinalError, match="declared with max_attempts 5"):
        admin.create_group("orders", "payers", max_attempts=3)

    assert admin.update_group("orders", "payers", dead_letters=None) == replace(created, dead_letters=None, max_attempts=None)
    with pytest.raises(ValueError, match="max_attempts: would drop jobs"):
        admin.update_group("orders", "payers", max_attempts=3)

    admin.reset_group("orders", "payers", offsets={0: 2})
    assert admin.groups("orders")[0].lag == 1
    admin.reset_group("orders", "payers", to="earliest")
    assert admin.groups("orders")[0].lag == 3


def test_a_start_time_comes_back_as_it_was_given(broker: Broker) -> None:
    start = datetime(2026, 5, 4, 12, 0, 0, 250_000, timezone.utc)
    assert broker.admin().create_group("orders", "payers", start=start).start == start


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ({"start": 17}, "for offsets"),
        ({"offsets": [17]}, "dict of shards"),
        ({"max_attempts": 0}, "from 1 to"),
        ({"backoff_max": timedelta(days=2)}, "24 hours"),
        ({"attempts": 3}, "no setting of a group"),
        ({"dead_letters": "nowhere"}, "dead_letters: .* does not exist"),
    ],
)
def test_a_wrong_setting_is_named(broker: Broker, settings: dict[str, Any], words: str) -> None:
    with pytest.raises((TypeError, ValueError), match=words):
        broker.admin().create_group("orders", "payers", **settings)
