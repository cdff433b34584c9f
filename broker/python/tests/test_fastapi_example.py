"""The web service in `examples` runs as its first lines say."""

import json
import os
import re
import subprocess
import sys
from http.client import HTTPConnection
from pathlib import Path

import felix

from real_broker import Broker, until

EXAMPLES = Path(__file__).parents[3] / "examples"


def test_the_service_bills_orders_and_stops_cleanly(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("invoices", {"class": "durable"})
    invoices, log = client.subscribe("invoices"), broker.folder / "service.log"
    client.publisher("orders").publish("not an order")
    command = [sys.executable, "-m", "uvicorn", "--app-dir", str(EXAMPLES), "--port", "0", "fastapi_service:app"]
    environment = os.environ | {"FELIX_ADDRESS": broker.address, "FELIX_CA": str(broker.ca_file)}

    def ports() -> list[str]:
        assert service.poll() is None, log.read_text()
        return re.findall(r"running on http://127.0.0.1:(\d+) ", log.read_text())

    with log.open("w") as output, subprocess.Popen(command, env=environment, stdout=output, stderr=output) as service:
        try:
            until(ports)
            web = HTTPConnection("127.0.0.1", int(ports()[0]))
            for table in range(3):
                web.request("POST", "/orders", json.dumps({"table": table, "item": "tea"}), {"Content-Type": "application/json"})
                response = web.getresponse()
                receipt = {"shard": 0, "offset": table + 1, "duplicate": False}
                assert (response.status, json.load(response)) == (202, receipt)
            web.request("GET", "/health")
            assert web.getresponse().status == 200
            assert {invoices.receive().value for _ in range(3)} == {b"tea for table %d" % table for table in range(3)}
            until(lambda: "attempt 1 has failed" in log.read_text())
        finally:
            service.terminate()
    assert "Application shutdown complete" in log.read_text()
    # Only the record that is no order is left.
    with client.member("orders", "billing") as member, member.receive() as job:
        assert (job.record.value, job.attempt > 1) == (b"not an order", True)
