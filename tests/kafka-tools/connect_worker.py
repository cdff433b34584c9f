"""A worker of Kafka Connect in distributed mode, which keeps its own state in Felix."""

import json
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

from processes import Command
from programs import Program, java, write_properties

# What a worker needs with Kafka too.
WORKER = {
    "group.id": "connect",
    **{f"{state}.storage.topic": f"connect-{state}" for state in ("config", "offset", "status")},
    **{f"{part}.converter": "org.apache.kafka.connect.json.JsonConverter" for part in ("key", "value")},
    # This only saves time.
    "plugin.discovery": "service_load",
}


def worker_command(profile: str, folder: Path, settings: dict[str, str]) -> Command:
    file = write_properties(folder / "worker.properties", WORKER | settings)
    return java(profile, "org.apache.kafka.connect.cli.ConnectDistributed", file)


def put_connector(worker: Program, name: str, settings: dict[str, str]) -> None:
    url, headers = f"http://127.0.0.1:8083/connectors/{name}/config", {"content-type": "application/json"}
    request = Request(url, json.dumps(settings).encode(), headers, method="PUT")

    def attempt() -> bool:
        try:
            build_opener(ProxyHandler({})).open(request, timeout=90).close()
        except OSError:
            return False
        return True

    worker.wait_for("the connector", attempt)
