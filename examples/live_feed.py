"""Serves a stream to browsers as server-sent events. A browser that reconnects continues after its last event.

felix streams create feed --class durable
pip install ./broker/python fastapi uvicorn
uvicorn --app-dir examples --timeout-graceful-shutdown 1 live_feed:app
felix publish feed 'doors open'      # while a browser shows http://localhost:8000

Each event has the subscription's position as its id, which a browser sends back in `Last-Event-ID` when it reconnects. A gap
becomes the event `gap`, after which a real page should reload its data. A reloaded page begins with the next record.

Before you deploy it:
- Authenticate your users. Anybody can change the id to read any record that the stream still has. To give each user only
  their own records, subscribe by key.
- Keep `--timeout-graceful-shutdown`. Without it, Uvicorn does not stop until all browsers have left.
- Do not let a proxy buffer the response. If the proxy answers 502 during a restart, `EventSource` gives up. So let the page
  reload itself when it gets the event `error` and `readyState` is `CLOSED`.
- Use a stream with few shards. Each browser opens all shards, and each id has an offset for every shard.
"""

import logging
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated

import felix
import felix.aio
from fastapi import FastAPI, Header
from fastapi.responses import HTMLResponse
from fastapi.sse import EventSourceResponse, ServerSentEvent

STREAM = "feed"

PAGE = """<!doctype html>
<title>Live feed</title>
<ol id="feed"></ol>
<script>
  function show(text) {
    const feed = document.getElementById("feed");
    feed.appendChild(document.createElement("li")).textContent = text;
    if (feed.children.length > 1000) feed.firstChild.remove();
  }
  const events = new EventSource("/events");
  events.onmessage = (event) => show(JSON.parse(event.data).value);
  events.addEventListener("gap", () => show("Some records are missing here."));
</script>
"""

log = logging.getLogger("feed")
client = felix.aio.Client(
    os.environ.get("FELIX_ADDRESS", "localhost:5000"), ca_file=os.environ.get("FELIX_CA", "felix-data/tls/ca.crt")
)


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with client:
        yield


app = FastAPI(lifespan=lifespan)


async def subscribe(last_event_id: str | None) -> tuple[felix.aio.Subscription, ServerSentEvent]:
    """Also returns the first event. Its id lets a browser resume that has not got a record yet."""
    try:
        feed = await client.subscribe(STREAM, resume=last_event_id or None)
        return feed, ServerSentEvent(id=feed.position())
    except felix.FelixError as error:
        if error.code not in ("StartBeyondEnd", "LogDiverged"):
            raise
    except ValueError:
        pass
    # The id is no position in this stream, and the browser would send it again and again.
    feed = await client.subscribe(STREAM)
    return feed, ServerSentEvent(id=feed.position(), event="gap", data={"reason": "unknown_position"})


async def events_of(feed: felix.aio.Subscription) -> AsyncIterator[ServerSentEvent]:
    while True:
        try:
            async for record in feed:
                yield ServerSentEvent(id=feed.position(), data={"value": record.value.decode(errors="replace")})
            return
        except felix.GapError as error:
            yield ServerSentEvent(id=feed.position(), event="gap", data={"reason": error.gap.reason})


@app.get("/events", response_class=EventSourceResponse)
async def events(last_event_id: Annotated[str | None, Header()] = None) -> AsyncIterator[ServerSentEvent]:
    try:
        feed, first = await subscribe(last_event_id)
        async with feed:
            yield first
            async for event in events_of(feed):
                yield event
    except felix.FelixError as error:
        # A browser reconnects when the response ends, but gives up after a status other than 200.
        log.warning("a browser has to reconnect: %s", error)


@app.get("/", response_class=HTMLResponse)
async def page() -> str:
    return PAGE
