"""The NetworkPolicies of the manifest for production and of the chart, enforced by kube-router."""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

import common
from common import FELIX, TEAM
from kube import ROOT, Object, applied, await_condition, built, get, kubectl, patch, resource, run, until
from prometheus import scrapes

STRANGER = "neighbours-stranger"
CLIENT_PORTS = (5000, 9092)
BROKER_PORTS = (*CLIENT_PORTS, 5001, 8080, 8443)
OPERATORS = "--selector=app.kubernetes.io/component=operator"
CARTS = f"{TEAM}.carts"
# The exit code of `felix` if it reaches no broker.
MAY_SUCCEED_LATER = 3


@contextmanager
def enforced(program: Path, logs: Path) -> Iterator[None]:
    """Runs kube-router in the network of each node. When its input is closed, it removes its rules and ends."""
    (services,) = get("default", "servicecidr/kubernetes")["spec"]["cidrs"]
    with ExitStack() as stack:
        for node in get("default", "nodes")["items"]:
            name = node["metadata"]["name"]
            command = [str(ROOT / "dev/kube"), "exec-node", name.split("-")[1], "env", f"NODE_NAME={name}", str(program)]
            command += [f"--kubeconfig={os.environ['KUBECONFIG']}", f"--service-cluster-ip-range={services}"]
            log = stack.enter_context((logs / f"{name}.log").open("w"))
            stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log))
        yield


@contextmanager
def object_store() -> Iterator[Object]:
    """The Secret for an S3 server on this machine, which runs until its input is closed."""
    command = [str(ROOT / "dev/check/backup"), "--serve", os.environ["KUBE_MACHINE_IP"]]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        assert server.stdout
        yield resource("v1", "Secret", FELIX, "s3", stringData=json.loads(server.stdout.readline()))


def visitor(namespace: str) -> Object:
    pod = common.client(namespace, "visitor")
    pod["spec"]["containers"].append({"name": "knock", "image": "localhost/knock:1"})
    return pod


def addresses(selector: str, *ports: int) -> set[str]:
    return {f"{pod['status'].get('podIP')}:{port}" for pod in get(FELIX, "pods", selector)["items"] for port in ports}


def all_ports() -> set[str]:
    return addresses(common.BROKERS, *BROKER_PORTS) | addresses(OPERATORS, 8080)


def open_to(namespace: str) -> set[str]:
    return set(kubectl(namespace, "exec", "visitor", "--container=knock", "--", "/knock", *all_ports()).split())


def publish(namespace: str) -> list[int]:
    """The exit codes over UDP and over TCP."""
    command = common.in_pod(namespace, "visitor", "publish", CARTS, "hello", "--timeout=20s")
    return [
        subprocess.run([*command, f"--transport={each}"], input=b"", capture_output=True).returncode for each in ("udp", "tcp")
    ]


def replace_all_pods() -> None:
    """A policy does not apply to connections that are open already."""
    kubectl(FELIX, "delete", "pods", "--selector=app.kubernetes.io/component in (operator, broker)")

    def ready() -> bool:
        pods = common.pods_with_metrics()
        return len(pods) == 5 and all(each["ready"] for pod in pods for each in pod["status"]["containerStatuses"])

    until("the new pods are ready", ready)


@pytest.mark.usefixtures("prometheus")
def test_only_a_stranger_is_kept_out(tmp_path: Path) -> None:
    folder = built("kube-router")
    # The stranger has the CA, a token and the right to publish, so only the network can stop it.
    ca = resource("v1", "ConfigMap", STRANGER, "common-ca", data=get(FELIX, "configmap/common-ca")["data"])
    access = [{"serviceAccount": f"{namespace}/*", "may": ["publish"]} for namespace in (TEAM, STRANGER)]
    with ExitStack() as stack:
        stack.enter_context(applied(resource("v1", "Namespace", None, STRANGER), ca))
        until("the stranger has a ServiceAccount", lambda: get(STRANGER, "serviceaccount/default"))
        stack.enter_context(applied(common.quorum_stream(TEAM, "carts", access=access), visitor(TEAM), visitor(STRANGER)))
        await_condition(TEAM, "Ready", "felixstream/carts", "pod/visitor")
        await_condition(STRANGER, "Ready", "pod/visitor")
        assert open_to(STRANGER) == all_ports()
        assert publish(STRANGER) == [0, 0]

        stack.enter_context(enforced(folder / "kube-router", tmp_path))
        until("kube-router enforces the policies", lambda: not open_to(STRANGER))
        replace_all_pods()

        # A new stream needs the operator's way to the admin API, and an ack of a quorum needs the brokers' way to each other.
        stack.enter_context(applied(*common.benchmark("short", records=200)))
        await_condition(FELIX, "Ready", "felixstream/short")
        await_condition(TEAM, "Ready", "felixstream/carts")
        assert publish(TEAM) == [0, 0]
        assert open_to(TEAM) == addresses(common.BROKERS, *CLIENT_PORTS)
        assert open_to(STRANGER) == set()
        assert publish(STRANGER) == [MAY_SUCCEED_LATER, MAY_SUCCEED_LATER]

        stack.enter_context(applied(stack.enter_context(object_store())))
        patch(FELIX, "felixcluster/common", {"spec": {"backup": {"url": "s3://backups/common", "secretName": "s3"}}})
        stack.callback(patch, FELIX, "felixcluster/common", {"spec": {"backup": None}})
        until("the operator has made the CronJob", lambda: get(FELIX, "cronjob/common-backup"))
        assert "backed up" in run("kubectl", "felix", "backup", "--namespace", FELIX)
        assert CARTS in run("kubectl", "felix", "streams", "--namespace", FELIX)
        await_condition(FELIX, "Complete", "felixbenchmark/short")
        assert get(FELIX, "felixbenchmark/short")["status"]["phase"] == "Succeeded"
        until("Prometheus scrapes the new pods", lambda: scrapes(common.pods_with_metrics()))
        print(
            "kube-router: a team, a backup, a benchmark, kubectl felix and Prometheus get through. "
            f"Of {len(all_ports())} TCP ports, the team reaches the {len(open_to(TEAM))} for clients. "
            "A stranger reaches none, and can no longer publish over UDP or TCP"
        )
