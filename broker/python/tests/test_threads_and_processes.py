"""Waits release the GIL, and processes may fork and end at any time."""

import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import islice

import felix
import pytest

from real_broker import Broker, until, when_waiting


def test_ctrl_c_interrupts_each_wait(broker: Broker, client: felix.Client) -> None:
    # A shell starts a job in the background with this signal ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    broker.put_stream("payments", {"class": "durable"})
    payments, publisher = client.subscribe("payments", name="billing"), client.publisher("payments")
    publisher.publish("before")
    payments.receive()
    broker.kill()
    ack = publisher.send("after")
    for wait in (payments.receive, payments.commit, ack.result, publisher.flush, broker.client):
        when_waiting(lambda: os.kill(os.getpid(), signal.SIGINT))
        with pytest.raises(KeyboardInterrupt):
            wait()
    broker.start()
    assert payments.receive().offset == ack.result().offset


def test_other_threads_run_while_one_waits(client: felix.Client) -> None:
    orders, publisher = client.subscribe("orders"), client.publisher("orders")
    when_waiting(lambda: publisher.publish(orders.position()))
    assert orders.receive().value.endswith(b":0")
    when_waiting(client.close)
    assert list(orders) == []


def test_a_signal_handler_may_end_a_loop(client: felix.Client) -> None:
    orders = client.subscribe("orders")
    signal.signal(signal.SIGUSR1, lambda *_: orders.close())
    when_waiting(lambda: os.kill(os.getpid(), signal.SIGUSR1))
    assert list(orders) == []


def test_threads_share_a_publisher_and_a_subscription(client: felix.Client) -> None:
    orders, publisher = client.subscribe("orders"), client.publisher("orders")

    def exchange(number: int) -> int:
        publisher.publish(str(number))
        return int(orders.receive(60).value)

    with ThreadPoolExecutor(8) as pool:
        assert sorted(pool.map(exchange, range(400))) == list(range(400))


def test_after_a_fork_the_child_gets_a_clear_error_and_reconnects(broker: Broker) -> None:
    printed = broker.run("""
        import os, sys
        with connect() as client, client.publisher("orders") as publisher, client.subscribe("orders") as orders:
            ack = publisher.send("parent")
            ack.result()
            for child in "12":
                if os.fork() == 0:
                    for call in (orders.receive, ack.result, lambda: publisher.send("x"), lambda: client.subscribe("orders")):
                        try:
                            call()
                        except felix.ForkError as error:
                            print(error)
                    with connect() as own:
                        own.publisher("orders").publish(child)
                    sys.exit()
                assert os.wait()[1] == 0
            publisher.publish("parent")
            print(*(orders.receive(60).value.decode() for _ in range(4)))
    """)
    assert printed.count("make a new felix.Client in this process") == 8
    assert printed.endswith("parent 1 2 parent\n")


def test_a_program_that_closes_nothing_ends_cleanly_and_loses_nothing(broker: Broker, client: felix.Client) -> None:
    orders = client.subscribe("orders")
    broker.run("""
        import threading
        client = connect(token_from=lambda: "any")
        threading.Thread(target=list, args=(client.subscribe("orders"),), daemon=True).start()
        publisher = client.publisher("orders")
        for number in range(1000):
            publisher.send(str(number))
    """)
    assert [int(record.value) for record in islice(orders, 1000)] == list(range(1000))


def test_a_program_may_end_while_daemon_threads_get_errors(broker: Broker) -> None:
    broker.run("""
        import threading, time
        publisher = connect().publisher("orders")
        publisher.close()
        def send():
            while True:
                try:
                    publisher.send("x")
                except felix.ClosedError:
                    pass
        for _ in range(8):
            threading.Thread(target=send, daemon=True).start()
        class SlowEnd:
            def __del__(self, sleep=time.sleep):
                sleep(0.1)
        time.slow_end = SlowEnd()  # The threads wake while the interpreter ends.
    """)


def test_a_client_lives_as_long_as_its_parts_and_leaves_no_thread(broker: Broker) -> None:
    before = set(threading.enumerate())
    publisher = broker.client(token_from=lambda: "any").publisher("orders")
    publisher.publish("x")
    del publisher
    with pytest.raises(felix.FinalError, match="TLS"):
        broker.client(server_name="another")
    until(lambda: set(threading.enumerate()) <= before)
