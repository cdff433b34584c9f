"""Installs what several tests share: Felix, and a Prometheus."""

import json
import re
import subprocess
from collections.abc import Iterator

import pytest

import common
from common import FELIX, MONITORING, TEAM
from kube import KEEP, ROOT, applied, apply, await_condition, built, kubectl, parse, resource, run, until
from processes import started
from prometheus import scrapes


@pytest.fixture(scope="session")
def felix() -> Iterator[None]:
    # The definitions are shared with whatever else runs in the cluster, so the release does not own them, and they stay.
    if not kubectl("default", "get", "crd/felixclusters.felix.dev", "--ignore-not-found"):
        apply(*parse(run("helm", "template", "charts/felix", "--show-only", "templates/crds/*")))
    scrapers = [{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": MONITORING}}}]
    with applied(*(resource("v1", "Namespace", None, name) for name in (FELIX, MONITORING, TEAM))):
        run(
            *("helm", "upgrade", "--install", "felix", "charts/felix", "--namespace", FELIX, "--reset-then-reuse-values"),
            *("--values=examples/production-values.yaml", "--set=crds.enabled=false,teams.clusters={common}"),
            f"--set-json=operator.networkPolicy.metrics={json.dumps(scrapers)}",
        )
        try:
            with applied(common.cluster()):
                await_condition(FELIX, "Ready", "felixcluster/common")
                yield
        finally:
            if not KEEP:
                run("helm", "uninstall", "felix", "--namespace", FELIX)


@pytest.fixture(scope="session")
def prometheus(felix: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Like that of kube-prometheus-stack, it takes only the monitors and rules that have its label `release`."""
    folder = built("prometheus-operator")
    definitions = [
        parse((folder / f"example/prometheus-operator-crd/monitoring.coreos.com_{kind}.yaml").read_text())[0]
        for kind in ("prometheuses", "podmonitors", "servicemonitors", "prometheusrules", "probes")
    ]
    (role,) = parse((folder / "example/rbac/prometheus/prometheus-cluster-role.yaml").read_text())
    role["metadata"]["name"] = MONITORING
    binding = resource(
        "rbac.authorization.k8s.io/v1",
        "ClusterRoleBinding",
        None,
        MONITORING,
        roleRef={"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": MONITORING},
        subjects=[{"kind": "ServiceAccount", "name": "default", "namespace": MONITORING}],
    )
    spec = {
        "image": f"localhost/felix-prometheus:{common.VERSION}",
        "version": re.findall(r"^prometheus_build=(\S+)", (ROOT / "dev/lib/versions.sh").read_text(), re.MULTILINE)[0],
        "evaluationInterval": "5s",
        "terminationGracePeriodSeconds": 2,
        **{f"{kind}Selector": {"matchLabels": {"release": "prometheus"}} for kind in ("podMonitor", "serviceMonitor", "rule")},
        **{f"{kind}NamespaceSelector": {} for kind in ("podMonitor", "serviceMonitor", "rule")},
    }
    labels = [f"--set monitoring.{kind}.labels.release=prometheus" for kind in ("podMonitor", "serviceMonitor", "prometheusRule")]
    operator = [
        str(folder / "prometheus-operator"),
        f"--namespaces={FELIX},{MONITORING}",
        "--prometheus-config-reloader=localhost/prometheus-config-reloader:1",
        "--web.listen-address=127.0.0.1:0",
    ]
    with applied(*definitions, role, binding), (tmp_path_factory.mktemp("prometheus-operator") / "log").open("w") as log:
        turn_on = " ".join([common.recipe("monitoring.md", "monitoring.podMonitor.enabled").strip(), *labels])
        common.shell(turn_on)
        with (
            started(operator, log, subprocess.STDOUT),
            applied(resource("monitoring.coreos.com/v1", "Prometheus", MONITORING, "main", spec=spec)),
        ):
            until("Prometheus scrapes the operator and the brokers", lambda: scrapes(common.pods_with_metrics()))
            yield
        # Helm cannot uninstall objects whose definitions are gone.
        if not KEEP:
            common.shell(turn_on.replace("enabled=true", "enabled=false"))
