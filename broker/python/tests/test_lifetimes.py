"""Objects without references are freed, and a process that exits loses no record silently."""

import gc
import threading
import weakref
from itertools import takewhile

import felix
import pytest

from real_broker import Broker, until

SEND = """
def send(records=5000):
    global publisher
    import felix
    publisher = felix.Client(ADDRESS, ca_file=CA).publisher("orders")
    for number in range(records):
        publisher.send(f"{number:1000}")
"""


def run_before_import(broker: Broker, program: str) -> str:
    return broker.run(program, head=f"ADDRESS, CA = {broker.address!r}, {str(broker.ca_file)!r}\n{SEND}")


@pytest.mark.parametrize(
    "program",
    [
        "import multiprocessing; multiprocessing.get_context('fork').Process(target=send).start()",
        "import felix, os\nif os.fork() == 0: send(); os._exit(0)\nos.wait()",
        "import atexit; atexit.register(send); import felix",
    ],
    ids=["multiprocessing", "fork", "atexit"],
)
def test_records_are_flushed_however_a_process_ends(broker: Broker, client: felix.Client, program: str) -> None:
    broker.put_stream("orders", {"slowSubscriber": {"windowBytes": 16 << 20}})
    orders = client.subscribe("orders")
    run_before_import(broker, program)
    client.publisher("orders").publish("end")
    assert [int(record.value) for record in takewhile(lambda record: record.value != b"end", orders)] == list(range(5000))


def test_a_child_reports_records_that_are_not_acknowledged(broker: Broker) -> None:
    printed = broker.run(f"""
        import logging, multiprocessing, os, signal, sys
        logging.basicConfig(stream=sys.stdout)
        felix._connection.FINAL_FLUSH_TIMEOUT = 0.1
        def work():
            global publisher
            publisher = connect().publisher("orders")
            os.kill({broker.pid}, signal.SIGKILL)
            publisher.send("x")
        multiprocessing.get_context("fork").Process(target=work).start()
    """)
    assert printed.count("not acknowledged") == 1


def test_an_atexit_function_may_use_a_client_made_after_it(broker: Broker) -> None:
    program = "import atexit; atexit.register(lambda: print(publisher.publish('last').offset)); send(1)"
    assert run_before_import(broker, program) == "1\n"


def test_dropped_publishers_free_their_streams_although_their_acks_are_kept(broker: Broker, client: felix.Client) -> None:
    broker.put_stream("wide", {"shards": 64})
    # A connection has 4,096 QUIC streams.
    acks = [client.publisher("wide").send("x", key="k") for _ in range(70)]
    assert sorted(ack.result().offset for ack in acks) == list(range(70))
    del acks
    with client.publisher("orders"):
        assert len(client._connection.parts._publishers) == 1


def test_the_failure_of_a_dropped_publisher_is_reported(
    broker: Broker, client: felix.Client, caplog: pytest.LogCaptureFixture
) -> None:
    publisher = client.publisher("orders")
    broker.kill()
    publisher.send("sent to the former life")
    del publisher
    broker.start()
    until(lambda: client.publisher("orders") and "not acknowledged" in caplog.text)
    with pytest.raises(felix.UnknownOutcomeError, match="1 of the records"):
        client.close()


def test_a_client_is_freed_although_its_token_function_refers_to_it(broker: Broker) -> None:
    class Service:
        def __init__(self) -> None:
            self.client = broker.client(token_from=self.token)
            self.orders = self.client.subscribe("orders")

        def token(self) -> str:
            return "any"

    before = set(threading.enumerate())
    service = weakref.ref(Service())
    until(lambda: gc.collect() >= 0 and service() is None)
    until(lambda: set(threading.enumerate()) <= before)


@pytest.mark.parametrize(("library", "patch"), [("gevent", "gevent.monkey.patch_all"), ("eventlet", "eventlet.monkey_patch")])
def test_green_threads_are_refused_with_a_remedy_that_works(broker: Broker, library: str, patch: str) -> None:
    def run(arguments: str) -> str:
        imports = f"import warnings; warnings.simplefilter('ignore'); import {patch.rpartition('.')[0]}"
        attempt = "try: send(1); print(publisher.publish('x').offset)\nexcept felix.FinalError as error: print(error)"
        return run_before_import(broker, f"{imports}; {patch}({arguments}); import felix\n{attempt}")

    refusal = run("")
    assert library in refusal
    assert "(thread=False)" in refusal
    assert run("thread=False") == "1\n"
