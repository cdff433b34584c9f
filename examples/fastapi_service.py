"""A web service that takes orders, with a worker that bills them. Run several copies, and each order is billed by one of them.

felix streams create orders --class durable
felix streams create invoices --class durable
pip install ./broker/python fastapi uvicorn
uvicorn --app-dir examples fastapi_service:app
curl localhost:8000/orders --json '{"table": 4, "item": "two beers"}'
felix tail invoices --from earliest
"""

import asyncio
import logging
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import asdict

import felix
import felix.aio
from fastapi import FastAPI, HTTPException, Request
from pydantic import BaseModel

log = logging.getLogger("billing")

PUBLISH_TIMEOUT = 1.5


class Order(BaseModel):
    table: int
    item: str


async def bill(member: felix.aio.Member, invoices: felix.aio.Publisher) -> None:
    async for job in member:
        try:
            with job:  # acks at the end of the block, and nacks if it raises
                order = Order.model_validate_json(job.record.value)
                await invoices.publish(f"{order.item} for table {order.table}")
        except Exception:
            log.exception("attempt %d has failed; the order is redelivered", job.attempt)


async def log_changes(client: felix.aio.Client) -> None:
    async for state in client.state_changes():  # ends when the client is closed
        log.log(logging.INFO if state.is_healthy else logging.WARNING, "%s", state)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    address = os.environ.get("FELIX_ADDRESS", "localhost:5000")
    async with felix.aio.Client(address, ca_file=os.environ.get("FELIX_CA", "felix-data/tls/ca.crt")) as client:
        app.state.client = client
        app.state.orders = await client.publisher("orders")
        member = await client.member("orders", "billing", on_gap=log.warning)
        app.state.worker = asyncio.create_task(bill(member, await client.publisher("invoices")))
        watcher = asyncio.create_task(log_changes(client))
        yield
        member.stop()  # ends the worker's loop after the job in progress
        await app.state.worker
    await watcher


app = FastAPI(lifespan=lifespan)


@app.post("/orders", status_code=202)
async def take_order(order: Order, request: Request) -> felix.Receipt:
    orders: felix.aio.Publisher = request.app.state.orders
    if not request.app.state.client.state().is_connected:
        raise HTTPException(503, "no broker is reachable, so the order is not taken")
    try:
        # The client needs some seconds to notice a crash, and `publish` would then wait for a minute.
        return await asyncio.wait_for(orders.publish(order.model_dump_json(), key=str(order.table)), PUBLISH_TIMEOUT)
    except felix.RetryError as error:
        raise HTTPException(503, f"the order is not taken: {error}") from error
    except (asyncio.TimeoutError, felix.UnknownOutcomeError) as error:
        raise HTTPException(503, "the broker has not confirmed the order, but may still take it") from error


@app.get("/health")
async def health(request: Request) -> felix.ClientState:
    """Fails while a shard is unreachable, and once the worker has ended, for example because its group was deleted."""
    if request.app.state.worker.done():
        raise HTTPException(503, "the worker has ended")
    state: felix.ClientState = request.app.state.client.state()
    if not state.is_healthy:
        raise HTTPException(503, asdict(state))
    return state
