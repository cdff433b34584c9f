"""KEDA scales the workers of a group by the recipe of docs/src/groups.md."""

from collections.abc import Iterator

import pytest

import common
from common import FELIX
from kube import Object, applied, await_condition, built, get, parse, patch, resource, run, until
from prometheus import values

WORKERS = "--selector=app=billing"


@pytest.fixture
def keda(prometheus: None) -> Iterator[None]:
    """KEDA's own manifests, without its admission webhooks."""
    objects = parse(run("kubectl", "kustomize", built("keda") / "config/minimal"))
    (api,) = [each for each in objects if each["kind"] == "APIService"]
    (service,) = [each for each in objects if (each["kind"], each["metadata"]["name"]) == ("Service", "keda-metrics-apiserver")]
    for deployment in (each for each in objects if each["kind"] == "Deployment"):
        pod = deployment["spec"]["template"]["spec"]
        pod["securityContext"]["runAsUser"] = 65532
        (container,) = pod["containers"]
        container |= {"image": "localhost/keda:1", "imagePullPolicy": "Never"}
        del container["livenessProbe"]  # Its second of patience is too little on a busy machine.
        if container["name"] == "keda-operator":
            container["args"].append("--enable-webhook-patching=false")
    with applied(*(each for each in objects if each not in (api, service))):
        await_condition("keda", "Available", "deployments", "--all")
        # The API server of dev/kube has routes to pods, but none to Services.
        (adapter,) = get("keda", "pods", "--selector=app=keda-metrics-apiserver")["items"]
        service["spec"] = {"type": "ExternalName", "externalName": adapter["status"]["podIP"]}
        api["spec"]["service"]["port"] = 6443
        with applied(service, api):
            await_condition("keda", "Available", f"apiservice/{api['metadata']['name']}")
            yield


def deployment() -> Object:
    """A worker would be done before KEDA sees any lag, so each waits at a gate until the test opens it."""
    labels = {"app": "billing"}
    pod = common.pod_spec("tail", "orders", "--group=billing") | {"schedulingGates": [{"name": "felix.dev/test"}]}
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
    return resource("apps/v1", "Deployment", FELIX, "billing", spec=spec)


def workers() -> list[Object]:
    pods: list[Object] = get(FELIX, "pods", WORKERS)["items"]
    return pods


def work_off(lag: str) -> bool:
    for pod in workers():
        if pod["spec"].get("schedulingGates"):
            patch(FELIX, f"pod/{pod['metadata']['name']}", {"spec": {"schedulingGates": None}})
    return values(lag) == [0]


@pytest.mark.usefixtures("keda")
def test_it_scales_workers_up_and_back_to_zero() -> None:
    (scaled,) = parse(common.recipe("groups.md", "kind: ScaledObject"))
    scaled["metadata"]["namespace"] = FELIX
    scaled["spec"] |= {"pollingInterval": 5, "cooldownPeriod": 10}
    lag = scaled["spec"]["triggers"][0]["metadata"]["query"]
    with applied(common.quorum_stream(FELIX, "orders", shards=3), common.client(FELIX, "orders")):
        await_condition(FELIX, "Ready", "felixstream/orders", "pod/orders")
        with applied(deployment(), scaled):
            until("the first worker has created the group", lambda: work_off(lag))
            patch(FELIX, "scaledobject/billing", {"spec": {"minReplicaCount": 0}})
            until("the idle worker is gone", lambda: not workers())

            run(*common.in_pod(FELIX, "orders", "publish", "orders", "-K:"), text="".join(f"{n}:job\n" for n in range(450)))
            until("there is a worker for each 100 records", lambda: len(workers()) == 5)
            (most,) = values(lag)
            until("the workers have done all jobs", lambda: work_off(lag))
            until("all workers are gone", lambda: not workers())
    print(f"keda: a lag of {most:.0f} records scales the workers from 0 to 5, and they are back at 0 after the last job")
