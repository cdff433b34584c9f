"""The web service in `examples` runs as its first lines say."""

import json
import os
import signal
from contextlib import closing
from http.client import HTTPConnection

import felix

from real_broker import Broker, until
from web_service import serving


def test_the_service_bills_orders_and_stops_cleanly(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("invoices", {"class": "durable"})
    invoices, log = client.subscribe("invoices"), broker.folder / "service.log"
    client.publisher("orders").publish("not an order")
    with serving("fastapi_service", broker) as port:
        web = HTTPConnection("127.0.0.1", port)
        for table in range(3):
            web.request("POST", "/orders", json.dumps({"table": table, "item": "tea"}), {"Content-Type": "application/json"})
            response = web.getresponse()
            receipt = {"shard": 0, "offset": table + 1, "duplicate": False}
            assert (response.status, json.load(response)) == (202, receipt)
        assert {invoices.receive().value for _ in range(3)} == {b"tea for table %d" % table for table in range(3)}
        until(lambda: "attempt 1 has failed" in log.read_text())
    assert "Application shutdown complete" in log.read_text()
    # Only the record that is no order is left.
    with client.member("orders", "billing") as member, member.receive() as job:
        assert (job.record.value, job.attempt > 1) == (b"not an order", True)


def test_the_health_check_follows_the_broker(broker: Broker) -> None:
    broker.put_stream("invoices", {"class": "durable"})

    def status(method: str, path: str, body: str | None = None) -> int:
        with closing(HTTPConnection("127.0.0.1", port)) as web:
            web.request(method, path, body, {"Content-Type": "application/json"})
            return web.getresponse().status

    with serving("fastapi_service", broker) as port:
        until(lambda: status("GET", "/health") == 200)
        broker.stop()
        until(lambda: "is_connected=False" in (broker.folder / "service.log").read_text())
        assert status("GET", "/health") == 503
        assert status("POST", "/orders", '{"table": 4, "item": "tea"}') == 503
        broker.start()
        until(lambda: status("GET", "/health") == 200)


def test_an_order_gets_503_while_the_broker_is_silent(broker: Broker) -> None:
    broker.put_stream("invoices", {"class": "durable"})
    with serving("fastapi_service", broker) as port, closing(HTTPConnection("127.0.0.1", port)) as web:
        os.kill(broker.pid, signal.SIGSTOP)
        web.request("POST", "/orders", '{"table": 4, "item": "tea"}', {"Content-Type": "application/json"})
        response = web.getresponse()
        os.kill(broker.pid, signal.SIGCONT)
        # Only the service's own timeout gives this answer before the client has noticed anything.
        assert (response.status, "may still take it" in json.load(response)["detail"]) == (503, True)
