"""Each test gets a deadline, and a broker of its own with the memory stream `orders`."""

import asyncio
import inspect
import signal
from collections.abc import Iterator
from pathlib import Path

import felix
import pytest

from real_broker import Broker

DEADLINE_SECONDS = 180


@pytest.fixture(autouse=True)
def _deadline() -> Iterator[None]:
    signal.signal(signal.SIGALRM, lambda *_: pytest.fail("what the test waits for has not happened"))
    signal.alarm(DEADLINE_SECONDS)
    yield
    signal.alarm(0)


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[Broker]:
    broker = Broker(tmp_path)
    with broker:
        broker.put_stream("orders", {})
        yield broker


@pytest.fixture
def client(broker: Broker) -> Iterator[felix.Client]:
    # `auto` may begin over TCP with a busy broker. It would then notice a kill at once, and send no record to the dead process.
    with broker.client(transport="udp") as client:
        yield client


def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Runs each `async def` test in a loop of its own."""
    test = pyfuncitem.obj
    if not inspect.iscoroutinefunction(test):
        return None
    asyncio.run(test(**{name: pyfuncitem.funcargs[name] for name in inspect.signature(test).parameters}))
    return True
