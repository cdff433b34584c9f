"""Both interfaces connect over the transport that they are given."""

import json

import pytest

from real_broker import Broker


def transports(broker: Broker) -> dict[str, str]:
    """The transport of each client by its agent, as the broker sees it."""
    return {client["agent"]: client["transport"] for client in json.loads(broker.request("GET", "clients"))["clients"]}


@pytest.mark.parametrize("transport", ["udp", "tcp"])
async def test_a_record_travels_over_the_chosen_transport(broker: Broker, transport: str) -> None:
    with broker.client(transport=transport, agent="blocking") as client:
        orders = client.subscribe("orders")
        async with broker.aio_client(transport=transport.upper(), agent="asyncio") as other:
            await (await other.publisher("orders")).publish("one tea")
            assert orders.receive().value == b"one tea"
            assert transports(broker) == {"blocking": transport, "asyncio": transport}


def test_an_unknown_transport_is_refused(broker: Broker) -> None:
    with pytest.raises(ValueError, match="transport must be 'auto', 'udp' or 'tcp', not 'quic'"):
        broker.client(transport="quic")
