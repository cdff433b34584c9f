"""The FelixCluster `common` that all tests share, its clients, and the manual's recipes for it."""

import re

from kube import ROOT, Object, get, parse, resource, run
from pages import fenced_blocks

# In place of the manual's namespaces felix, monitoring and shop.
FELIX = "neighbours"
MONITORING = "neighbours-monitoring"
TEAM = "neighbours-shop"

ADDRESS = f"common.{FELIX}.svc"
BROKERS = "--selector=app.kubernetes.io/component=broker"
VERSION = re.findall(r'^appVersion: "?([^"\s]+)', (ROOT / "charts/felix/Chart.yaml").read_text(), re.MULTILINE)[0]
SMALL = {"requests": {"cpu": "50m", "memory": "128Mi"}, "limits": {"cpu": "2", "memory": "512Mi"}}


def recipe(page: str, words: str) -> str:
    """The only block of a page of the manual that has these words, with the tests' names for namespaces and the cluster."""
    (code,) = [block.code for block in fenced_blocks((ROOT / "docs/src" / page).read_text()) if words in block.code]
    code = re.sub(r'(namespace(?:: | |=")|demo\.)felix\b', rf"\g<1>{FELIX}", code)
    return re.sub(r"\bdemo\b", "common", code).replace(".monitoring:", f".{MONITORING}:")


def cluster() -> Object:
    """The manifest for production with small brokers and a team. A test adds the store for backups when it needs one."""
    spec = parse((ROOT / "examples/production.yaml").read_text().replace("name: monitoring", f"name: {MONITORING}"))[0]["spec"]
    del spec["backup"], spec["recovery"]
    team = {
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": TEAM}},
        "budget": {"disk": "512Mi", "memory": "64Mi", "shards": 8},
        "defaultMaxBytes": "16Mi",
    }
    spec |= {"resources": SMALL, "storage": {"size": "1Gi"}, "teams": [team]}
    return resource("felix.dev/v1alpha1", "FelixCluster", FELIX, "common", spec=spec)


def stream(namespace: str, name: str, spec: Object) -> Object:
    usual = {"clusterRef": {"name": "common", "namespace": FELIX}, "deletionPolicy": "Delete"}
    return resource("felix.dev/v1alpha1", "FelixStream", namespace, name, spec=usual | spec)


def quorum_stream(namespace: str, name: str, **more: object) -> Object:
    return stream(namespace, name, {"class": "quorum", "retention": {"bytes": "16Mi"}, **more})


def benchmark(name: str, records: int) -> tuple[Object, Object]:
    """A FelixBenchmark and its stream."""
    spec = {
        "clusterRef": {"name": "common"},
        "streamRef": {"name": name},
        "resources": SMALL,
        "latency": {"rows": [{"payloadBytes": 256, "fanout": 1, "batch": 1, "records": records}]},
    }
    return (
        stream(FELIX, name, {"class": "memory", "ringBytes": "8Mi", "slowSubscriber": {"allowBlock": True}}),
        resource("felix.dev/v1alpha1", "FelixBenchmark", FELIX, name, spec=spec),
    )


def pod_spec(*arguments: str) -> Object:
    """Runs `felix` with the CA and a token."""
    variables = {"FELIX_ADDRESS": f"{ADDRESS}:5000", "FELIX_CA": "/etc/felix/ca.crt", "FELIX_TOKEN_FILE": "/etc/felix/token"}
    container = {
        "name": "felix",
        "image": f"localhost/felix-broker:{VERSION}",
        "command": ["felix", *arguments],
        "env": [{"name": name, "value": value} for name, value in variables.items()],
        "volumeMounts": [{"name": "felix", "mountPath": "/etc/felix"}],
    }
    sources = [{"configMap": {"name": "common-ca"}}, {"serviceAccountToken": {"path": "token", "audience": ADDRESS}}]
    volume = {"name": "felix", "projected": {"sources": sources}}
    return {"containers": [container], "volumes": [volume], "terminationGracePeriodSeconds": 2}


def client(namespace: str, name: str) -> Object:
    """A pod in which `in_pod` runs commands."""
    return resource("v1", "Pod", namespace, name, spec=pod_spec("idle", "86400"))


def in_pod(namespace: str, pod: str, *arguments: str) -> list[str]:
    return ["kubectl", "--namespace", namespace, "exec", "--stdin", pod, "--container=felix", "--", "felix", *arguments]


def brokers() -> list[Object]:
    pods: list[Object] = get(FELIX, "pods", BROKERS)["items"]
    return pods


def shell(script: str) -> str:
    """Runs commands of the manual, which take the brokers' namespace for the default one."""
    return run("bash", "-euc", f'kubectl() {{ command kubectl --namespace {FELIX} "$@"; }}\n{script}')


def pods_with_metrics() -> list[Object]:
    selector = "--selector=app.kubernetes.io/component in (operator, broker, benchmark)"
    pods: list[Object] = get(FELIX, "pods", selector, "--field-selector=status.phase=Running")["items"]
    return pods
