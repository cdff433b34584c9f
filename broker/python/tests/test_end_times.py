"""A subscription ends at a time."""

from datetime import date, datetime, timedelta, timezone

import felix
import pytest
from confluent_kafka import Producer

from real_broker import Broker


def now() -> datetime:
    return datetime.now(timezone.utc)


@pytest.mark.parametrize("stream_class", ["memory", "durable"])
def test_it_yields_the_records_of_its_span_in_all_shards(broker: Broker, client: felix.Client, stream_class: str) -> None:
    broker.put_stream("days", {"class": stream_class, "shards": 3})
    publisher, times = client.publisher("days"), []
    for day in range(3):
        times.append(now())
        for key in range(10):
            publisher.publish(str(day), key=str(key))

    def days(start: date | None, until: date) -> list[bytes | None]:
        return [record.value for record in client.subscribe("days", start=start, until=until)]

    assert days(times[1], times[2]) == [b"1"] * 10
    assert days(None, times[1]) == [b"0"] * 10
    assert days(times[2], times[1]) == days(None, times[0].date()) == []
    assert len(days(times[0].date(), now())) == 30


def test_it_ends_before_a_growth(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("days", {"class": "durable"})
    publisher = client.publisher("days")
    publisher.publish("before", key="a")
    end = now()
    broker.put_stream("days", {"class": "durable", "shards": 4})
    for key in range(20):
        publisher.publish("after", key=str(key))
    assert [record.value for record in client.subscribe("days", until=end)] == [b"before"]


def test_a_transaction_around_the_end_hides_no_earlier_record(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("days", {"class": "durable"})
    producer = Producer({"bootstrap.servers": broker.kafka_address, "transactional.id": "days"})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("days", b"open")
    producer.flush()
    client.publisher("days").publish("plain")
    end = now()
    producer.produce("days", b"after")
    producer.commit_transaction()
    assert [record.value for record in client.subscribe("days", until=end)] == [b"open", b"plain"]


def test_a_time_in_the_future_is_refused(client: felix.Client) -> None:
    with pytest.raises(felix.FinalError, match="until must be a time in the past"):
        client.subscribe("orders", until=now() + timedelta(hours=1))
