"""Checks that alerts and tiles count what happens before a counter's first scrape, and take no old count for a new one.

Prometheus gets a made-up past, with samples as far apart as the chart scrapes the brokers. Each situation has a namespace.
"""

import json
import re
import time
from collections.abc import Iterator
from typing import NamedTuple

import pytest

from evaluation import CHART, ask, rules, scraping

[INTERVAL] = map(int, re.findall(r"podMonitor:.*?interval: (\d+)s", (CHART / "values.yaml").read_text(), re.DOTALL))
# Times are minutes of that past, which has ended a moment ago.
END = 100
BEGIN_SECONDS = int(time.time()) - 60 * END
LONG_AGO = -1000
COUNTERS = {
    "FelixRecordsDropped": ("felix_subscribe_dropped_total", 'stream="orders",policy="drop_new",'),
    "FelixKafkaConsumersSkip": ("felix_kafka_gaps_total", 'reason="damaged",'),
    "FelixShareRecordsGivenUp": ("felix_kafka_share_records_total", 'outcome="given_up",'),
    "FelixConnectionsEvicted": ("felix_connections_evicted_total", ""),
}


class Span(NamedTuple):
    """A time in which Prometheus scrapes a broker, whose counters stay the same. Without `events` they do not exist."""

    begin: int
    end: int
    events: int | None
    started: int = LONG_AGO
    address: str = "first"


# In each, 500 events happen just before the scrape of minute 80.
OF_BROKER = {
    "scraped-before": [Span(0, 80, 0), Span(80, END, 500)],
    "restart-with-new-address": [Span(0, 79, 0), Span(80, END, 500, started=80, address="second")],
    "restart-to-same-count": [Span(0, 79, 500), Span(80, END, 500, started=80)],
    "new-broker-and-prometheus": [Span(80, END, 500, started=80)],
    "scraped-briefly": [Span(0, 79, None), Span(79, 80, 0), Span(80, END, 500)],
    "then-new-pod": [Span(80, 83, 500, started=80), Span(84, END, 0, started=84, address="second")],
    "then-restart": [Span(80, 83, 500, started=80), Span(83, END, 0, started=83)],
}
OF_STREAM = {
    "new-stream": [Span(0, 80, None), Span(80, END, 500)],
    "new-stream-and-prometheus": [Span(79, 80, None), Span(80, END, 500)],
    "new-stream-then-deleted": [Span(0, 80, None), Span(80, 83, 500), Span(83, END, None)],
    "new-stream-then-new-pod": [Span(0, 80, None), Span(80, 83, 500), Span(84, END, 0, started=84, address="second")],
}
QUIET = {
    "old-count": [Span(0, END, 500)],
    "new-prometheus": [Span(80, END, 500)],
    "short-gap": [Span(0, 77, 500), Span(80, END, 500)],
    "long-gap": [Span(0, 10, 500), Span(80, END, 500)],
    "new-target-labels": [Span(0, 80, 500), Span(80, END, 500, address="second")],
    "stream-deleted-in-gap": [Span(0, 79, 500), Span(80, END, None)],
    "new-pod": [Span(0, 79, 500), Span(80, END, 0, started=80, address="second")],
    "restart": [Span(0, 79, 500), Span(80, END, 0, started=80)],
}
SITUATIONS = OF_BROKER | OF_STREAM | QUIET


def past() -> str:
    samples = []
    for namespace, spans in SITUATIONS.items():
        for span in spans:
            target = f'namespace="{namespace}",pod="demo-broker-0",instance="{span.address}"'
            for second in range(60 * span.begin, 60 * span.end, INTERVAL):
                values = {f"felix_uptime_seconds{{{target}}}": second - 60 * span.started, f"felix_ready{{{target}}}": 1}
                if span.events is not None:
                    values |= {f"{name}{{{labels}{target}}}": span.events for name, labels in COUNTERS.values()}
                samples += [(second, f"{series} {value} {1000 * (BEGIN_SECONDS + second)}\n") for series, value in values.items()]
    return "".join(line for _, line in sorted(samples))


@pytest.fixture(scope="module")
def prometheus(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    scrapes = iter([past()])
    with scraping(tmp_path_factory.mktemp("prometheus"), lambda: next(scrapes, "")) as address:
        yield address


def values_by_minute(prometheus: str, query: str) -> dict[str, dict[int, float]]:
    """What the query returns for each namespace, a second after each minute from the 70th on."""
    start, end = (BEGIN_SECONDS + 60 * minute + 1 for minute in (70, END - 1))
    return {
        series["metric"].get("namespace", ""): {(at - BEGIN_SECONDS) // 60: float(value) for at, value in series["values"]}
        for series in ask(prometheus, "query_range", query=query, start=start, end=end, step=60)["result"]
    }


@pytest.mark.parametrize("alert", COUNTERS)
def test_first_events_raise_their_alert_for_ten_minutes_and_old_ones_never(prometheus: str, alert: str) -> None:
    [query] = (rule["query"] for rule in rules(prometheus) if rule["name"] == alert)
    # A broker has all other counters from its start on.
    loud = OF_BROKER | OF_STREAM if alert == "FelixRecordsDropped" else OF_BROKER
    firing = {namespace: list(values) for namespace, values in values_by_minute(prometheus, query).items()}
    assert firing == {namespace: list(range(80, 90)) for namespace in loud}


@pytest.mark.parametrize("situation", SITUATIONS)
def test_the_tile_counts_first_drops_and_no_old_ones(prometheus: str, situation: str) -> None:
    panels = json.loads((CHART / "dashboards/broker.json").read_text())["panels"]
    [query] = (panel["targets"][0]["expr"] for panel in panels if panel["title"] == "Records dropped, 1 h")
    [shown] = values_by_minute(prometheus, query.replace("$namespace", situation).replace("$cluster", ".+")).values()
    expected = 0 if situation in QUIET else 500
    # increase() extrapolates a little.
    assert [shown[minute] for minute in range(80, END)] == pytest.approx([expected] * (END - 80), rel=0.01)
