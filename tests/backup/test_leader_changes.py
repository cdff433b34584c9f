"""A backup takes the consumers' positions from two lists. While a leader changes, a list must fail rather than lack a shard."""

import threading
from functools import partial
from pathlib import Path

from brokers import DEADLINE_SECONDS, Brokers, running
from clients import felix, felix_program
from fault_load import in_thread

# Each transfer of a leadership is a chance to miss a shard.
SHARDS = 48


def check_lists(brokers: Brokers, kind: str, stop: threading.Event) -> None:
    while not stop.is_set():
        (consumer,) = brokers.call("GET", f"streams/orders/{kind}")[kind]
        assert {part["shard"] for part in consumer["shards"]} == set(range(SHARDS))


def test_the_lists_of_consumers_have_all_shards_while_brokers_restart(tmp_path: Path) -> None:
    # The restarts of an upgrade come while the formats are held.
    with running(felix_program("felix-broker"), tmp_path, flags=["--hold-formats-at=0.7.0"]) as brokers:
        brokers.create_stream("orders", {"class": "quorum", "shards": SHARDS})
        felix(brokers, "publish", "orders", "-K", "=", *(f"{key}=1" for key in range(1000)))
        for reader in ("--name=audit", "--group=mailer"):
            felix(brokers, "tail", "orders", reader, "--from=earliest", "--count=1000")
        stop = threading.Event()
        checks = [in_thread(partial(check_lists, brokers, kind, stop)) for kind in ("subscriptions", "groups")]
        for number in (2, 3):
            brokers.processes[number].terminate()
            brokers.processes[number].wait(DEADLINE_SECONDS)
            brokers.start(number)
            brokers.wait_until_serving()
            brokers.wait_for_preferred_leaders("orders")
        stop.set()
        for check in checks:
            check.result()
