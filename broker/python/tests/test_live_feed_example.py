"""The example with server-sent events resumes by `Last-Event-ID`. `tests/browser` tries it in a real browser."""

import json
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection

import felix

from real_broker import Broker
from web_service import serving


def events(port: int, last_event_id: str | None = None) -> Iterator[dict[str, str]]:
    with closing(HTTPConnection("127.0.0.1", port)) as web:
        web.request("GET", "/events", headers={} if last_event_id is None else {"Last-Event-ID": last_event_id})
        response = web.getresponse()
        assert response.status == 200
        fields = {}
        for line in response:
            name, _, value = line.decode().rstrip("\n").partition(": ")
            if name:
                fields[name] = value
            elif fields:
                yield fields
                fields = {}


def test_a_reader_gets_what_it_has_missed_or_a_gap(broker: Broker, client: felix.Client) -> None:
    with serving("live_feed", broker) as port:
        assert list(events(port)) == [], "without the stream, the browser is to try again"
        broker.put_stream("feed", {"class": "durable", "shards": 2})
        publisher = client.publisher("feed")
        position = next(events(port))["id"]
        for value in ["one", "", "two\n\nlines"]:
            publisher.publish(value)
            resumed = events(port, position)
            assert next(resumed) == {"id": position}
            event = next(resumed)
            assert json.loads(event["data"]) == {"value": value}
            position = event["id"]

        for unknown in ["nonsense", position.replace(":", ":9000")]:
            event = next(events(port, unknown))
            assert (event["event"], event["id"]) == ("gap", position)

        broker.request("DELETE", "streams/feed?owner=tests")
        broker.put_stream("feed", {"class": "durable", "shards": 2})
        event = next(event for event in events(port, position) if "data" in event)
        assert (event["event"], json.loads(event["data"])) == ("gap", {"reason": "former_incarnation"})
