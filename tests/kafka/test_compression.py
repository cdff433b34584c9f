"""What each client compresses with each of its codecs is stored that way, and the client and Felix read it."""

from pathlib import Path
from urllib.request import urlopen

import pytest

from brokers import DEADLINE_SECONDS, Brokers
from clients import PADDED_BYTES, SHARDS, Driver
from test_clients import OTHERS, QUICK, expect_records

CODECS = ["gzip", "snappy", "lz4", "zstd"]
# kafkajs needs packages for the others, and Node.js 20 has no zstd.
FEWER_CODECS = {"kafkajs": CODECS[:1], "platformatic-1": CODECS[:3]}
RECORDS_PER_CODEC = 200


def total(brokers: Brokers, series: str) -> float:
    """The sum over all brokers of the series that begin like this."""
    lines = []
    for number in brokers.numbers:
        with urlopen(f"http://{brokers.address(number, 'metrics')}/metrics", timeout=DEADLINE_SECONDS) as response:
            lines += response.read().decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(series))


@pytest.mark.parametrize("client", [QUICK[0], *(pytest.param(client, marks=pytest.mark.long) for client in QUICK[1:] + OTHERS)])
def test_batches_stay_compressed(client: str, brokers: Brokers, tmp_path: Path) -> None:
    topic = f"compressed-{client}"
    brokers.create_stream(topic, {"class": "durable", "shards": SHARDS, "partitioner": "kafka", "compression": "zstd"})
    driver = Driver(client, brokers, topic)
    codecs = FEWER_CODECS.get(client, CODECS)
    decompressed = total(brokers, "felix_kafka_decompressed_batches_total")
    for index, codec in enumerate(codecs):
        driver.produce_compressed(range(index * RECORDS_PER_CODEC, (index + 1) * RECORDS_PER_CODEC), codec)
    values = range(len(codecs) * RECORDS_PER_CODEC)
    with driver.member(tmp_path / "member") as member:
        expect_records(driver, values, member)
    assert total(brokers, "felix_kafka_decompressed_batches_total") == decompressed
    # The records of one codec alone would take more without it.
    stored = total(brokers, f'felix_stream_published_bytes_total{{stream="{topic}"')
    assert 0 < stored < RECORDS_PER_CODEC * 2 * PADDED_BYTES
