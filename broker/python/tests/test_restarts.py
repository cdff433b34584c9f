"""The broker is killed, and comes back or stays away."""

from itertools import islice

import felix
import pytest

from real_broker import Broker, until


def test_a_restart_of_a_memory_stream_is_a_gap(broker: Broker, client: felix.Client) -> None:
    gaps: list[felix.Gap] = []
    orders = client.subscribe("orders", on_gap=gaps.append)
    client.publisher("orders").publish("before")
    assert orders.receive().value == b"before"
    broker.kill()
    broker.start()
    client.publisher("orders").publish("after")
    assert orders.receive().value == b"after"
    assert gaps == [felix.Gap(0, 1, None, "former_incarnation", None, False)]


def test_a_restart_of_a_durable_stream_loses_and_duplicates_nothing(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("payments", {"class": "durable"})
    payments, publisher = client.subscribe("payments"), client.publisher("payments")
    publisher.publish("0")
    for number in range(1, 1000):
        ack = publisher.send(str(number))
        if number == 500:
            broker.kill()
    for wait in (ack.result, publisher.flush):
        with pytest.raises(felix.WaitTimeoutError):
            wait(0.01)
    broker.start()
    publisher.flush()
    assert [int(record.value) for record in islice(payments, 1000)] == list(range(1000))


def test_a_named_subscription_resumes_at_its_committed_offset(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("payments", {"class": "durable"})
    first, publisher = client.subscribe("payments", name="billing"), client.publisher("payments")
    for value in "abc":
        publisher.publish(value)
    until(lambda: list(first.available(limit=1)))
    first.commit()
    assert first.receive().value == b"b"
    assert client.subscribe("payments", name="billing").receive().value == b"b"
    with pytest.raises(felix.FinalError, match="Superseded"):
        first.commit()


def test_closing_reports_failures_whose_acks_were_not_read(broker: Broker, client: felix.Client) -> None:
    publisher = client.publisher("orders")
    broker.kill()
    publisher.send("sent to the former life")
    broker.start()
    with pytest.raises(felix.UnknownOutcomeError, match="1 of the records"):
        client.close()


def test_closing_does_not_hide_an_exception(broker: Broker, client: felix.Client, caplog: pytest.LogCaptureFixture) -> None:
    publisher = client.publisher("orders")
    broker.kill()
    publisher.send("sent to the former life")
    broker.start()
    with pytest.raises(KeyError), publisher:
        raise KeyError
    assert "not acknowledged" in caplog.text
