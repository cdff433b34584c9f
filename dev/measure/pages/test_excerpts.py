"""The figures that the README repeats."""

from dataclasses import replace

import excerpts
import many_shards
import overview
from measured import Measured
from test_pages import SETUP, compared, plain, requests
from test_targets import made_up_targets
from test_wide import made_up_wide


def test_the_table_names_the_transport_and_the_settings_of_the_other_side() -> None:
    udp = replace(compared(overview.UDP, (1.77, 1.66, 1.92)), against="core NATS with TLS")
    told = plain(excerpts.speed_table(Measured(SETUP, comparisons=[udp, compared(overview.AUTO, (3.0, 2.9, 3.1))])))
    assert told.splitlines()[2:] == ["| in memory, over UDP | 200 MB/s | 100 MB/s, core NATS with TLS | **1.8** |"]


def test_the_table_marks_an_unclear_ratio_and_a_busy_machine() -> None:
    one = compared(overview.UDP, (1.1, 0.9, 1.2))
    assert overview.DISTURBED not in excerpts.speed_table(Measured(SETUP, comparisons=[one]))
    told = plain(excerpts.speed_table(Measured(SETUP, comparisons=[replace(one, is_disturbed=True)])))
    assert f"| **1.1** (unclear) {overview.DISTURBED} |" in told


def test_a_defeat_with_many_shards_is_in_the_table_and_among_the_defeats() -> None:
    wide = made_up_wide("felix", "java")
    measured = Measured(SETUP, comparisons=list(many_shards.comparisons(wide)), wide=wide)
    told = plain(excerpts.speed_table(measured))
    assert "| 40,000 records/s | 80,000 records/s, Kafka with default settings | **0.50** |" in told
    assert "Kafka is up to 2.0 times as fast." in excerpts.defeats(measured)


def test_the_table_says_if_many_shards_were_measured_with_another_release() -> None:
    wide = made_up_wide("felix")
    for version, is_other in ((wide.setup.felix.split()[0], False), ("99.0.0", True)):
        measured = Measured(
            SETUP, lines=[{"tool": {"version": version}}], comparisons=list(many_shards.comparisons(wide)), wide=wide
        )
        assert ("Do not compare its rates" in excerpts.speed_table(measured)) == is_other


def test_the_developers_page_has_the_table_of_targets() -> None:
    told = plain(excerpts.targets(Measured(SETUP, targets=made_up_targets())))
    assert "| 4 publishers on 100 shards | 300/s | 200/s | Kafka | 1.50 (1.50–1.50), **missed** | 3 | ≥ 2 |" in told


def test_the_manual_has_the_further_workloads_without_their_targets() -> None:
    told = plain(excerpts.further_workloads(Measured(SETUP, targets=made_up_targets())))
    assert "| requests of one client |" in told
    for left_out in ("4 publishers", "against those acknowledged", "missed", "≥"):
        assert left_out not in told


def test_the_defeats_give_the_largest_advantage_of_each_side() -> None:
    ratios = {
        "layout2/1to1-1024/nats-plain": (0.5, 0.4, 0.6),
        "kafka/default/1/udp": (0.4, 0.3, 0.5),
        "kafka/default/3/tcp": (0.8, 0.7, 0.9),
        "weaker/periodic/acked": (0.9, 0.7, 1.1),
        overview.ONE_KAFKA_UDP: (0.8, 0.6, 1.2),
    }
    told = excerpts.defeats(Measured(SETUP, comparisons=[compared(*one) for one in ratios.items()]))
    assert "core NATS is up to 2.0 times as fast and Kafka is up to 2.5 times as fast. With one broker, Kafka is ahead" in told


def test_the_defeats_name_requests_only_if_nats_answers_more() -> None:
    for of_nats, is_ahead in ((("9", "30"), True), (("9", "19"), False)):
        measured = Measured(SETUP, tables=requests({"Felix": ("10", "20"), "core NATS": of_nats}))
        assert ("request and reply" in excerpts.defeats(measured)) == is_ahead


def test_the_defeats_name_latency_if_its_median_is_on_the_side_of_nats() -> None:
    for ratio, is_ahead in (((1.14, 0.96, 1.44), True), ((0.9, 0.8, 1.1), False)):
        latency = replace(compared("layout2/acked-1to1/nats", ratio), unit="ns")
        assert ("tests of latency" in excerpts.defeats(Measured(SETUP, comparisons=[latency]))) == is_ahead
