"""Changes the codec of a stream under load, and shows that the brokers store compressed batches."""

import re
from contextlib import closing
from http.client import HTTPConnection

from brokers import DEADLINE_SECONDS, Brokers, wait_for

CODECS = ("zstd", "lz4", "none")
KAFKA_CODECS = ("gzip", "snappy", "lz4", "zstd")


def next_codec(codec: str) -> str:
    return CODECS[(CODECS.index(codec) + 1) % len(CODECS)]


def with_codec(spec: dict[str, object], codec: str) -> dict[str, object]:
    """The spec of a new stream. Released brokers refuse the field, also with its default."""
    return spec if codec == "none" else spec | {"compression": codec}


def set_codec(brokers: Brokers, stream: str, spec: dict[str, object], codec: str) -> None:
    brokers.call("PUT", f"streams/{stream}", {"owner": "test", "spec": spec | {"compression": codec}})


def saved_bytes(brokers: Brokers, stream: str) -> int:
    """What compression has saved at the leaders of a stream since they were started. All brokers have to run."""
    texts = "".join(metrics(brokers, number) for number in brokers.numbers)

    def total(metric: str) -> int:
        return sum(map(int, re.findall(rf'^{metric}{{stream="{re.escape(stream)}"}} (\d+)', texts, re.MULTILINE)))

    return total("felix_stream_published_plain_bytes_total") - total("felix_stream_published_bytes_total")


def wait_for_compressed_batch(brokers: Brokers, stream: str) -> None:
    before = saved_bytes(brokers, stream)
    wait_for(f"a compressed batch in {stream}", lambda: saved_bytes(brokers, stream) > before)


def metrics(brokers: Brokers, number: int, timeout: float = DEADLINE_SECONDS) -> str:
    with closing(HTTPConnection(brokers.address(number, "metrics"), timeout=timeout)) as connection:
        connection.request("GET", "/metrics")
        return connection.getresponse().read().decode()
