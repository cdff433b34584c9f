"""Publishes and subscribes, as users did with the package of version 0.7.0. `mypy --strict` checks it too.

It starts a broker of its own, the program in BROKER_PROGRAM.
"""

import os
import pickle
import tempfile
from collections.abc import Callable
from datetime import datetime, timezone
from pathlib import Path
from typing import TypeVar

import felix
import felix.testing

PATIENCE = 60.0
NOON = datetime(2026, 5, 4, 12, tzinfo=timezone.utc)
NOON_NS = 1_777_896_000_000_000_005
E = TypeVar("E", bound=Exception)


def raises(kind: type[E], call: Callable[[], object]) -> E:
    try:
        call()
    except kind as error:
        return error
    raise AssertionError(f"no {kind.__name__}")


def connect(address: str, ca_file: Path) -> None:
    with tempfile.TemporaryDirectory() as folder:
        token = Path(folder, "token")
        token.write_text("a.b.c")
        clients = [
            felix.Client(address, ca_file=ca_file, token_file=token, connect_timeout=PATIENCE, ready_timeout=PATIENCE),
            felix.Client(address, ca_file=str(ca_file), token_file=str(token), server_name="localhost", agent="shop/1.0"),
            felix.Client(address=address, ca_pem=ca_file.read_text(), token_from=lambda: "a.b.c", delivery_timeout=PATIENCE),
            felix.Client(address, ca_pem=ca_file.read_bytes()),
        ]
        for client in clients:
            assert client.address == address
            client.close(timeout=PATIENCE)
    raises(felix.ClosedError, lambda: clients[0].publisher("orders"))
    raises(ValueError, lambda: felix.Client(address))


def publish(client: felix.Client) -> None:
    publisher: felix.Publisher
    with client.publisher(stream="payments") as publisher:
        assert publisher.stream == "payments"
        receipt: felix.Receipt = publisher.publish("zwölf", key="table-4", headers={"waiter": "7"}, timestamp=NOON)
        assert (receipt.shard, receipt.offset) == (0, 0)
        ack: felix.Ack = publisher.send(
            value=b"\xff", key=b"k", headers=[("h", b"1"), ("h", b"2")], timestamp=NOON_NS, timeout=PATIENCE
        )
        deletion = publisher.send_deletion(key="table-4", headers={"why": b"paid"}, timeout=PATIENCE)
        publisher.flush(timeout=PATIENCE)
        assert ack.result(timeout=PATIENCE) == ack.result() == felix.Receipt(shard=0, offset=1)
        assert deletion.result() == felix.Receipt(0, 2)
        publisher.send(bytearray(b"last"))
        raises(TypeError, lambda: publisher.send(7))  # type: ignore[arg-type]
    publisher.close(timeout=PATIENCE)
    raises(felix.ClosedError, lambda: publisher.send("late"))


def read(client: felix.Client) -> None:
    payments: felix.Subscription
    with client.subscribe(stream="payments", start="earliest") as payments:
        assert payments.stream == "payments"
        record: felix.Record = payments.receive(timeout=PATIENCE)
        assert (record.value, record.key, record.headers) == ("zwölf".encode(), b"table-4", (("waiter", b"7"),))
        assert (record.shard, record.offset, record.timestamp, record.deletes) == (0, 0, NOON, False)
        assert next(payments) == felix.Record(
            b"\xff", b"k", (("h", b"1"), ("h", b"2")), 0, 1, timestamp_ns=NOON_NS, deletes=False
        )
        position: str = payments.position()
        assert pickle.loads(pickle.dumps(record)) == record
    assert list(payments) == []

    resumed = client.subscribe("payments", resume=position)
    for record in resumed:
        assert (record.offset, record.deletes, record.value, dict(record.headers)) == (2, True, b"", {"why": b"paid"})
        resumed.close()
    assert record.offset == 2
    assert client.subscribe("payments", start=3).receive().key is None
    assert client.subscribe("payments", start=NOON).receive().offset == 0
    latest = client.subscribe("payments", start="latest")
    raises(felix.WaitTimeoutError, lambda: latest.receive(0.01))
    assert list(latest.available(limit=10)) == list(latest.available()) == []


def commit(client: felix.Client) -> None:
    for offset in (0, 1):
        with client.subscribe("payments", name="billing", start="earliest") as billing:
            assert billing.receive().offset == offset
            billing.commit(timeout=PATIENCE)


def lose_records(client: felix.Client) -> None:
    with client.publisher("orders") as publisher:
        for _ in range(200):
            publisher.publish(b"x" * 1000)
    orders = client.subscribe("orders", start=0, policy="drop_old", window_bytes=65536)
    gap: felix.Gap = raises(felix.GapError, orders.receive).gap
    assert (gap.shard, gap.start, gap.reason) == (0, 0, "not_kept")
    assert gap.end == gap.lost == orders.receive().offset
    assert gap == felix.Gap(shard=0, start=0, end=gap.end, reason="not_kept", lost=gap.lost, exact=gap.exact)
    gaps: list[felix.Gap] = []
    client.subscribe("orders", start=0, policy="block", on_gap=gaps.append).receive()
    assert gaps == [gap]
    client.subscribe("orders", policy="drop_new").close()


def fail(client: felix.Client) -> None:
    error = raises(felix.FinalError, lambda: client.publisher("nothing"))
    assert error.code == pickle.loads(pickle.dumps(error)).code == "UnknownStream"
    for kind in (felix.RetryError, felix.FinalError, felix.UnknownOutcomeError, felix.WaitTimeoutError, felix.GapError):
        assert issubclass(kind, felix.FelixError)
    assert issubclass(felix.ClosedError, felix.FinalError)
    assert issubclass(felix.ForkError, felix.FinalError)
    assert issubclass(felix.WaitTimeoutError, TimeoutError)


with (
    tempfile.TemporaryDirectory() as folder,
    felix.testing.Broker(Path(folder), program=os.environ["BROKER_PROGRAM"]) as started,
    started.client() as blocking,
):
    started.admin().create_stream("orders", stream_class="memory", ring_bytes=65536, window_bytes=4096, allow_block=True)
    started.admin().create_stream("payments", stream_class="durable")
    connect(started.address, started.ca_file)
    for part in (publish, read, commit, lose_records, fail):
        part(blocking)
