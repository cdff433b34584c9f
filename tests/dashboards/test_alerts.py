"""Lets a real Prometheus evaluate the chart's alerts on fixed samples."""

import time
from collections.abc import Iterator

import pytest

from brokers import wait_for
from evaluation import ask, rules, scraping

SAMPLES = """\
felix_stream_open_transaction_age_seconds{pod="demo-broker-0",stream="orders"} 720
felix_stream_open_transaction_age_seconds{pod="demo-broker-1",stream="orders"} 0
felix_stream_open_transaction_age_seconds{pod="demo-broker-1",stream="clicks"} 30
felix_kafka_transaction_age_seconds{pod="demo-broker-2",stream="orders",transactional_id="sink-7",client="shop/flink"} 720
felix_group_lag_records{pod="demo-broker-0",stream="orders",group="billing"} 3
felix_group_lag_records{pod="demo-broker-1",stream="orders",group="billing"} 1
felix_group_lag_records{pod="demo-broker-2",stream="orders",group="kafka:uncommitted"} 0
felix_subscription_lag_records{pod="demo-broker-0",stream="orders",name="archive"} 3
felix_stream_open_transaction_age_seconds{pod="other-broker-0",stream="shop.orders"} 900
felix_group_held_up_shards{pod="demo-broker-0",stream="hooks",group="shop.full"} 1
felix_group_stuck_key_records{pod="demo-broker-0",stream="hooks",group="shop.full"} 10000
felix_group_held_up_shards{pod="demo-broker-0",stream="hooks",group="working"} 0
felix_group_waiting_shards{pod="demo-broker-0",stream="hooks",group="working"} 0
felix_group_stuck_key_records{pod="demo-broker-0",stream="hooks",group="working"} 7
felix_group_stuck_key_records{pod="demo-broker-0",stream="hooks",group="grown"} 7
felix_group_waiting_shards{pod="demo-broker-1",stream="hooks",group="grown"} 3
felix_group_stuck_key_records{pod="demo-broker-0",stream="hooks",group="lagging"} 0
felix_group_waiting_shards{pod="demo-broker-1",stream="hooks",group="lagging"} 3
felix_group_stopped_shards{pod="demo-broker-0",stream="hooks",group="shop.full",reason="stuck_key"} 1
felix_group_stopped_shards{pod="demo-broker-0",stream="hooks",group="shop.ledger",reason="first_job"} 1
felix_group_stopped_shards{pod="demo-broker-1",stream="hooks",group="shop.ledger",reason="first_job"} 2
felix_group_stopped_shards{pod="demo-broker-0",stream="hooks",group="unused",reason="no_members"} 1
felix_group_members{pod="demo-broker-0",stream="hooks",group="unused"} 0
felix_team_budget_shards{pod="demo-broker-0",team="shop"} 16
felix_team_budget_shards{pod="demo-broker-0",team="reports"} 16
felix_cluster_streams{felix_cluster="demo",ready="false"} 3
felix_team_streams{felix_cluster="demo",team="",ready="false"} 0
felix_team_streams{felix_cluster="demo",team="shop",ready="false"} 3
felix_cluster_streams{felix_cluster="without-teams",ready="false"} 1
felix_cluster_lost_streams{felix_cluster="demo"} 2
felix_team_lost_streams{felix_cluster="demo",team=""} 1
felix_team_lost_streams{felix_cluster="demo",team="reports"} 1
felix_resource_condition{namespace="shop",felix_cluster="demo",kind="FelixStream",condition="FitsMemory",status="False"} 1
felix_resource_condition{felix_cluster="demo",kind="FelixCluster",condition="Spread",status="False"} 1
felix_log_max_bytes_used_ratio{pod="demo-broker-0",stream="shop.carts",team="shop"} 0.9
felix_log_max_bytes_used_ratio{pod="demo-broker-0",stream="gone.carts",team="gone"} 1
felix_log_max_bytes_used_ratio{pod="demo-broker-0",stream="orders.eu",team=""} 1
felix_uptime_seconds{pod="demo-broker-0"} 5
felix_uptime_seconds{pod="demo-broker-1"} 5000
felix_subscribe_dropped_total{pod="demo-broker-0",stream="shop.ticks",policy="drop_new"} 9
felix_subscribe_dropped_total{pod="demo-broker-0",stream="gone.ticks",policy="drop_old"} 9
felix_subscribe_dropped_total{pod="demo-broker-0",stream="felix-bench-1",policy="drop_old"} 9
felix_subscribe_dropped_total{pod="demo-broker-0",stream="calm",policy="drop_old"} 0
felix_benchmark_passed{felix_cluster="demo",benchmark="nightly",schedule="true",reason="ThresholdMissed"} 0
felix_benchmark_threshold_missed{benchmark="nightly",row="64 B, fan-out 1, batch 1",figure="p50"} 1
felix_benchmark_threshold_missed{benchmark="nightly",row="0 B, fan-out 1, batch 1",figure="p50"} 0
felix_benchmark_completion_timestamp_seconds{benchmark="nightly"} 1
felix_benchmark_passed{felix_cluster="demo",benchmark="recovered",schedule="true",reason="ChecksPassed"} 1
felix_benchmark_passed{felix_cluster="demo",benchmark="old",schedule="false",reason="PodLost"} 0
felix_benchmark_completion_timestamp_seconds{benchmark="old"} 1
felix_benchmark_passed{felix_cluster="demo",benchmark="once",schedule="false",reason="DoesNotFit"} 0
felix_benchmark_next_run_timestamp_seconds{felix_cluster="demo",benchmark="stuck"} 1
"""
# A benchmark that has just ended, a schedule that is just due, and the stream of a run, which raises no alert.
OF_RUN = 'pod="demo-broker-0",stream="felix-bench-0b5f6c1e-8a41-4f0e-9d37-52c1a7e6b904"'
SAMPLES += f"""\
felix_benchmark_completion_timestamp_seconds{{benchmark="once"}} {time.time()}
felix_benchmark_next_run_timestamp_seconds{{felix_cluster="demo",benchmark="nightly"}} {time.time()}
felix_subscribe_dropped_total{{{OF_RUN},policy="drop_new"}} 9
felix_group_lag_records{{{OF_RUN},group="workers"}} 9
felix_group_members{{{OF_RUN},group="workers"}} 0
felix_log_max_bytes_used_ratio{{{OF_RUN}}} 1
"""
# The conditions of a schedule, of a run that has failed, and of one that runs.
BENCHMARKS = {
    "invalid": {"Ready": False},
    "recovered-29985120": {"Ready": False, "Complete": False, "Failed": True, "Stalled": True},
    "nightly-29985120": {"Ready": False, "Complete": False, "Failed": False},
}
SAMPLES += "".join(
    f'felix_resource_condition{{kind="FelixBenchmark",name="{name}",condition="{kind}",status="{holds}"}} 1\n'
    for name, conditions in BENCHMARKS.items()
    for kind, holds in conditions.items()
)
# Groups without members: stream, group, and the team that can act.
IDLE_GROUPS = [
    ("shop.carts", "workers", "shop"),
    ("shop.carts", "reports.daily", "reports"),
    ("shop.carts", "gone.daily", ""),
    ("orders.eu", "kafka:reports.hourly", "reports"),
    ("orders.eu", "shop", ""),
]
SAMPLES += "".join(
    f'{metric}{{pod="demo-broker-0",stream="{stream}",group="{group}"}} {value}\n'
    for stream, group, _ in IDLE_GROUPS
    for metric, value in [("felix_group_lag_records", 1), ("felix_group_members", 0)]
)


def share_records() -> str:
    """Counters of discarded jobs. Those at 7 have stopped, and the others rise."""
    now = time.monotonic()
    samples = [(0, "given_up", now), (1, "given_up", 7.0), (1, "dead_letter", now), (2, "dead_letter_failed", now)]
    letters = [("dead_letters", 1, "shop.payers", now), ("dead_letters", 1, "calm", 7.0)]
    letters += [("dead_letter_failures", 1, "mailers", now), ("dead_letter_failures", 2, "sharers", now)]
    of_groups = "".join(
        f'felix_group_{what}_total{{pod="demo-broker-{number}",stream="hooks",group="{group}"}} {value}\n'
        for what, number, group, value in letters
    )
    return of_groups + "".join(
        f'felix_kafka_share_records_total{{pod="demo-broker-{number}",outcome="{outcome}"}} {value}\n'
        for number, outcome, value in samples
    )


@pytest.fixture(scope="module")
def prometheus(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with scraping(tmp_path_factory.mktemp("prometheus"), lambda: SAMPLES + share_records()) as address:
        yield address


def active(prometheus: str, name: str) -> list[dict[str, dict[str, str]]]:
    """The pending and firing alerts of this name."""
    return [alert for alert in ask(prometheus, "alerts")["alerts"] if alert["labels"]["alertname"] == name]


def descriptions(prometheus: str, name: str) -> list[str]:
    return sorted(alert["annotations"]["description"] for alert in active(prometheus, name))


def labels(prometheus: str, name: str, *keys: str) -> list[tuple[str, ...]]:
    alerts = wait_for("the alerts", lambda: active(prometheus, name))
    return sorted(tuple(alert["labels"].get(key, "") for key in keys) for alert in alerts)


def test_an_old_transaction_is_named_with_the_readers_of_its_cluster(prometheus: str) -> None:
    advice = "Restart its producer, or see `kubectl felix transactions`."
    assert wait_for("the alerts", lambda: descriptions(prometheus, "FelixTransactionOld")) == [
        f"Its coordinator does not report it, so check that all brokers run. {advice}",
        f"Its id is sink-7, of the client shop/flink. Group billing waits. Subscription archive waits. {advice}",
    ]


def test_a_stuck_key_is_reported_only_if_other_keys_wait_for_it(prometheus: str) -> None:
    assert wait_for("the alerts", lambda: descriptions(prometheus, "FelixGroupHeldUpByKey")) == [
        "Group grown waits in 3 of its shards. `kubectl felix groups hooks` says why.",
        "Group shop.full waits in 1 of its shards. `kubectl felix groups hooks` says why.",
    ]


def test_a_stopped_group_is_reported_with_its_reason_unless_another_alert_has_it(prometheus: str) -> None:
    assert labels(prometheus, "FelixGroupStopped", "group", "reason", "team") == [("shop.ledger", "first_job", "shop")]


def test_an_alert_about_a_teams_resource_names_the_team_and_keeps_its_namespace(prometheus: str) -> None:
    keys = ("namespace", "felix_cluster", "team")
    assert labels(prometheus, "FelixStreamsNotReady", *keys) == [("felix", "demo", "shop"), ("felix", "without-teams", "")]
    assert labels(prometheus, "FelixStreamsLost", *keys) == [("felix", "demo", ""), ("felix", "demo", "reports")]
    assert labels(prometheus, "FelixConditionFalse", *keys) == [("felix", "demo", ""), ("shop", "demo", "shop")]


def test_an_alert_about_a_group_names_the_team_that_can_act(prometheus: str) -> None:
    assert labels(prometheus, "FelixGroupWithoutMembers", "stream", "group", "team") == sorted(IDLE_GROUPS)


def test_a_team_that_has_left_leaves_only_an_alert_that_explains_itself(prometheus: str) -> None:
    assert labels(prometheus, "FelixShardNearlyFull", "stream", "team") == [("orders.eu", ""), ("shop.carts", "shop")]
    advice = "the team gone has left, the cluster's owner deletes it with `kubectl felix groups delete shop.carts gone.daily`."
    assert any(
        text.endswith(advice) for text in wait_for("the alerts", lambda: descriptions(prometheus, "FelixGroupWithoutMembers"))
    )


def test_share_groups_alert_only_while_records_are_given_up_or_find_no_dead_letters(prometheus: str) -> None:
    assert labels(prometheus, "FelixShareRecordsGivenUp", "pod") == [("demo-broker-0",)]
    assert labels(prometheus, "FelixShareDeadLettersFail", "pod") == [("demo-broker-2",)]


def test_new_dead_letters_and_failed_ones_are_reported_once(prometheus: str) -> None:
    assert labels(prometheus, "FelixDeadLetters", "group", "team") == [("shop.payers", "shop")]
    assert labels(prometheus, "FelixDeadLettersFail", "group") == [("mailers",)]


def test_no_label_is_a_template_and_each_rule_can_be_evaluated(prometheus: str) -> None:
    wait_for("an evaluation", lambda: active(prometheus, "FelixBenchmarkOverdue"))
    for rule in rules(prometheus):
        assert not any("{{" in value for value in rule["labels"].values()), rule["name"]
        assert rule["health"] != "err", rule


def test_an_alert_about_a_stream_names_its_team_if_that_has_a_budget(prometheus: str) -> None:
    assert labels(prometheus, "FelixTransactionOld", "stream", "team") == [("orders", ""), ("shop.orders", "shop")]
    assert labels(prometheus, "FelixGroupHeldUpByKey", "group", "team") == [("grown", ""), ("shop.full", "shop")]
    dropping = [("felix-bench-1", ""), ("gone.ticks", ""), ("shop.ticks", "shop")]
    assert labels(prometheus, "FelixRecordsDropped", "stream", "team") == dropping


def test_dropped_records_come_with_the_command_that_names_the_pod(prometheus: str) -> None:
    texts = wait_for("the alerts", lambda: descriptions(prometheus, "FelixRecordsDropped"))
    assert "`kubectl felix clients --lost --stream shop.ticks -n felix --cluster demo`" in texts[-1]
    assert "`kubectl felix clients --lost --stream shop.ticks -n shop`" in texts[-1]


def test_a_failed_benchmark_names_its_rows_until_a_run_passes_or_it_is_old(prometheus: str) -> None:
    assert wait_for("the alerts", lambda: descriptions(prometheus, "FelixBenchmarkFailed")) == [
        'Row "64 B, fan-out 1, batch 1" has missed its limit for p50. '
        "`kubectl describe felixbenchmark nightly -n felix` has the details.",
        "`kubectl describe felixbenchmark once -n felix` has the details.",
    ]


def test_a_schedule_whose_runs_do_not_start_is_reported(prometheus: str) -> None:
    assert labels(prometheus, "FelixBenchmarkOverdue", "benchmark") == [("invalid",), ("stuck",)]
