"""Shows `examples/live_feed.py` in Chromium, while its broker and its web service restart. `dev/check/browser` runs it."""

import tempfile
import time
from contextlib import closing
from pathlib import Path

from chromium import DEADLINE_SECONDS, Chromium
from real_broker import Broker
from web_service import serving

SHOWN = "[...document.querySelectorAll('li')].map((item) => item.textContent)"
GAP = "Some records are missing here."


class Feed:
    """Publishes numbered records, and compares the page with them."""

    def __init__(self, broker: Broker, browser: Chromium) -> None:
        self.broker = broker
        self.browser = browser
        self.expected: list[str] = []

    def publish(self) -> None:
        with self.broker.client() as client, client.publisher("feed") as publisher:
            for _ in range(20):
                self.expected.append(f"record {len(self.expected)}")
                publisher.send(self.expected[-1])

    def check(self, situation: str) -> None:
        deadline = time.monotonic() + DEADLINE_SECONDS
        while len(shown := self.browser.evaluate(SHOWN)) < len(self.expected) and time.monotonic() < deadline:
            time.sleep(0.05)
        assert sorted(shown) == sorted(self.expected), f"{situation}: {shown}"
        gaps = shown.count(GAP)
        print(f"ok: {situation}: the page shows {len(shown) - gaps} records, each once, and {gaps} gaps", flush=True)


def until_first_event(browser: Chromium) -> None:
    """The first event has only an id, which scripts cannot see. So this waits for the first bytes of the response."""

    def requests(method: str, **wanted: str) -> set[str]:
        found = (event["params"] for event in browser.events if event.get("method") == method)
        return {params["requestId"] for params in found if wanted.items() <= params.items()}

    while not requests("Network.responseReceived", type="EventSource") & requests("Network.dataReceived"):
        browser.events.append(browser.receive())


def run(broker: Broker, browser: Chromium) -> None:
    broker.admin().create_stream("feed", stream_class="durable", shards=3)
    feed = Feed(broker, browser)
    with serving("live_feed", broker) as port:
        browser.load(f"http://127.0.0.1:{port}/")
        until_first_event(browser)
    feed.publish()
    with serving("live_feed", broker, port):
        feed.check("the service has restarted before the first record")
        for end, situation in [(broker.stop, "the broker has restarted"), (broker.kill, "the broker was killed")]:
            feed.publish()
            end()
            broker.start()
            feed.publish()
            feed.check(situation)
        broker.kill()
    broker.start()
    feed.publish()
    with serving("live_feed", broker, port):
        feed.check("both have restarted")
        broker.admin().delete_stream("feed")
        broker.admin().create_stream("feed", stream_class="durable", shards=3)
        feed.expected += [GAP] * 3
        feed.publish()
        feed.check("the stream was created again")


def main() -> None:
    with (
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder,
        closing(Chromium("chromium", Path(folder))) as browser,
    ):
        broker = Broker(Path(folder))
        with broker:
            browser.open_tab()
            run(broker, browser)
    print("1 passed, 0 failed")


if __name__ == "__main__":
    main()
