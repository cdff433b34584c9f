"""A client trusts the certificate authorities of its system only on request."""

import felix
import pytest

from real_broker import Broker


def test_the_systems_cas_are_trusted_on_request(broker: Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(broker.ca_file))
    with pytest.raises(ValueError, match="system_cas"):
        felix.Client(broker.address)
    with felix.Client(broker.address, system_cas=True) as client:
        orders = client.subscribe("orders")
        client.publisher("orders").publish("one tea")
        assert orders.receive().value == b"one tea"
