"""Runs a real Prometheus with the chart's alerts on samples of a test. dev/check/alerts names the program in PROMETHEUS."""

import json
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from typing import Any
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

from brokers import DEADLINE_SECONDS, free_ports, wait_for
from processes import started

CHART = Path(__file__).parents[2] / "charts/felix"


@contextmanager
def exporter(samples: Callable[[], str]) -> Iterator[str]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Type", "text/plain; version=0.0.4")
            self.end_headers()
            self.wfile.write(samples().encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@contextmanager
def scraping(folder: Path, samples: Callable[[], str]) -> Iterator[str]:
    """Yields the address of a Prometheus that has scraped the samples once, and goes on in each second."""
    with exporter(samples) as target:
        targets = [{"targets": [target], "labels": {"namespace": "felix"}}]
        config = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(CHART / "alerts.yaml")],
            "scrape_configs": [{"job_name": "felix", "honor_labels": True, "static_configs": targets}],
        }
        (folder / "config").write_text(json.dumps(config))
        address = f"127.0.0.1:{free_ports('127.0.0.1', 1)[0]}"
        flags = [f"--config.file={folder}/config", f"--storage.tsdb.path={folder}/data", f"--web.listen-address={address}"]
        # Prometheus refuses samples that are older than half a block.
        flags.append("--storage.tsdb.min-block-duration=24h")
        with started([os.environ["PROMETHEUS"], *flags], sys.stderr, sys.stderr):
            wait_for("the first scrape", lambda: has_scraped(address))
            yield address


def has_scraped(prometheus: str) -> bool:
    try:
        return bool(ask(prometheus, "query", query="up == 1")["result"])
    except OSError:
        return False


def ask(prometheus: str, path: str, **parameters: object) -> dict[str, Any]:
    url = f"http://{prometheus}/api/v1/{path}?{urlencode(parameters)}"
    with build_opener(ProxyHandler({})).open(url, timeout=DEADLINE_SECONDS) as response:
        return dict(json.load(response)["data"])


def rules(prometheus: str) -> list[dict[str, Any]]:
    return [rule for group in ask(prometheus, "rules")["groups"] for rule in group["rules"]]
