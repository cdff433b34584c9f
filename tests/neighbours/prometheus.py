"""Asks the Prometheus that the Prometheus operator runs."""

import json
from urllib.parse import urlencode

from common import MONITORING
from kube import Object, kubectl


def ask(path: str, **parameters: str) -> Object:
    url = f"/api/v1/namespaces/{MONITORING}/pods/prometheus-main-0:9090/proxy/api/v1/{path}?{urlencode(parameters)}"
    data: Object = json.loads(kubectl(MONITORING, "get", "--raw", url))["data"]
    return data


def values(query: str) -> list[float]:
    return [float(series["value"][1]) for series in ask("query", query=query)["result"]]


def scrapes(pods: list[Object]) -> bool:
    """Whether the targets are exactly these pods, and each is up."""
    targets = [(target["scrapeUrl"], target["health"]) for target in ask("targets", state="active")["activeTargets"]]
    return sorted(targets) == sorted((f"http://{pod['status'].get('podIP')}:8080/metrics", "up") for pod in pods)
