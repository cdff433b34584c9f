"""The chart's monitors and rules, turned on as docs/src/monitoring.md says."""

import re
import subprocess

import pytest

import common
from common import FELIX, TEAM
from kube import ROOT, Object, applied, await_condition, kubectl, run, until
from processes import started
from prometheus import ask, scrapes, values

pytestmark = pytest.mark.usefixtures("prometheus")


def test_each_target_is_up() -> None:
    components = ["benchmark", "broker", "broker", "broker", "operator", "operator"]

    def all_are_up() -> bool:
        pods = common.pods_with_metrics()
        return sorted(pod["metadata"]["labels"]["app.kubernetes.io/component"] for pod in pods) == components and scrapes(pods)

    with applied(*common.benchmark("endless", records=1_000_000)):
        until("Prometheus scrapes the benchmark too", all_are_up)
        kubectl(FELIX, "delete", "felixbenchmark/endless")  # also with KEEP
    until("the cluster is available", lambda: values(f'felix_cluster_available{{namespace="{FELIX}"}}') == [1])
    print(f"prometheus-operator: all {len(components)} targets are up: {', '.join(components)}")


def test_each_rule_is_evaluated() -> None:
    def evaluated() -> list[Object] | None:
        rules = [rule for group in ask("rules")["groups"] for rule in group["rules"]]
        return rules if all(rule["health"] != "unknown" for rule in rules) else None

    rules = until("Prometheus has evaluated the rules", evaluated)
    alerts = re.findall(r"- alert: (\w+)", (ROOT / "charts/felix/alerts.yaml").read_text())
    assert sorted((rule["name"], rule["health"]) for rule in rules) == sorted((name, "ok") for name in alerts)
    # This rule depends on the labels that the Prometheus operator gives to the operator's target.
    (gone,) = [rule["query"] for rule in rules if rule["name"] == "FelixOperatorGone"]
    until("FelixOperatorGone finds the operator", lambda: not values(gone))
    print(f"prometheus-operator: all {len(rules)} rules are evaluated without an error")


def test_an_alert_fires_with_the_name_of_its_team() -> None:
    name = f"{TEAM}.ticks"

    def firing() -> list[Object]:
        alerts = [alert for alert in ask("alerts")["alerts"] if alert["state"] == "firing"]
        return [alert for alert in alerts if alert["labels"]["alertname"] == "FelixRecordsDropped"]

    with applied(common.stream(TEAM, "ticks", {"class": "memory", "ringBytes": "8Mi"}), common.client(TEAM, "slow")):
        await_condition(TEAM, "Ready", "felixstream/ticks", "pod/slow")
        run(*common.in_pod(TEAM, "slow", "publish", name), text="first\n")
        tail = common.in_pod(TEAM, "slow", "tail", name, "--from=earliest")
        with started(tail, subprocess.PIPE, subprocess.DEVNULL) as subscriber:
            # The first record shows that it has subscribed. Nobody reads the others, and the burst waits for no scrape.
            assert subscriber.stdout
            assert "first" in subscriber.stdout.readline()
            assert not firing()
            run(*common.in_pod(TEAM, "slow", "publish", name), text=("x" * 50_000 + "\n") * 600)
            (alert,) = until("FelixRecordsDropped fires", firing)
    assert {"namespace": FELIX, "stream": name, "team": TEAM}.items() <= alert["labels"].items()
    print(f"prometheus-operator: FelixRecordsDropped fires for the team {TEAM}: {alert['annotations']['summary']}")
