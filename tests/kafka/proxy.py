"""A proxy for Kafka's protocol without TLS, which delivers a request long after its client has given up on it."""

import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from enum import IntEnum
from functools import partial

from brokers import DEADLINE_SECONDS


class Api(IntEnum):
    PRODUCE = 0
    ADD_PARTITIONS_TO_TXN = 24
    END_TXN = 26
    TXN_OFFSET_COMMIT = 28


@dataclass
class Link:
    client: socket.socket
    broker: socket.socket
    held: bytes = b""
    # The broker has answered the held request, or has closed the connection.
    handled: threading.Event = field(default_factory=threading.Event)


class Proxy:
    """The brokers' address ends with 1. The proxy has their ports at the address that ends with 2, and advertises that.

    When it holds a request, it closes the client's connection and keeps the broker's open.
    """

    def __init__(self, bootstrap: str) -> None:
        self._brokers_host = bootstrap.partition(":")[0]
        self._host = self._brokers_host.removesuffix("1") + "2"
        self.bootstrap = bootstrap.replace(self._brokers_host, self._host)
        self._lock = threading.RLock()
        self._to_hold: dict[int, float] = {}
        self._releasing: Api | None = None
        self._holding: list[Link] = []
        self._sockets: list[socket.socket] = []
        for address in bootstrap.split(","):
            port = int(address.partition(":")[2])
            listener = socket.create_server((self._host, port))
            self._sockets.append(listener)
            spawn(partial(self._accept, listener, port))

    def hold(self, api: Api, count: float = 1) -> None:
        """Holds the next requests of this kind."""
        with self._lock:
            self._to_hold[api] = count

    def is_holding(self) -> bool:
        with self._lock:
            return bool(self._holding)

    def discard(self) -> None:
        """Holds no more requests, and never delivers the held ones."""
        with self._lock:
            self._to_hold.clear()
            self._holding.clear()

    def release(self) -> None:
        """Delivers the held requests in their order, and waits until the brokers have handled each."""
        with self._lock:
            assert self._holding, "no request was held"
            for link in self._holding:
                with suppress(OSError):
                    link.broker.sendall(link.held)
                assert link.handled.wait(DEADLINE_SECONDS), "the broker ignores a late request"
            self._holding.clear()

    def release_before(self, api: Api) -> None:
        """Holds no more requests, and delivers the held ones just before the next request of this kind."""
        with self._lock:
            assert self._holding, "no request was held"
            self._to_hold.clear()
            self._releasing = api

    def close(self) -> None:
        for each in self._sockets:
            shut_down(each)
            each.close()

    def _accept(self, listener: socket.socket, port: int) -> None:
        with suppress(OSError):
            while True:
                link = Link(listener.accept()[0], socket.create_connection((self._brokers_host, port)))
                self._sockets += [link.client, link.broker]
                spawn(partial(self._forward_requests, link))
                spawn(partial(self._forward_responses, link))

    def _forward_requests(self, link: Link) -> None:
        with suppress(OSError):
            while request := read_frame(link.client):
                if self._intercept(link, request):
                    shut_down(link.client)
                    return
                link.broker.sendall(request)
        shut_down(link.broker)

    def _intercept(self, link: Link, request: bytes) -> bool:
        """Returns whether it holds the request."""
        api = int.from_bytes(request[4:6], "big")
        with self._lock:
            if api == self._releasing:
                self._releasing = None
                self.release()
            if not self._to_hold.get(api):
                return False
            self._to_hold[api] -= 1
            link.held = request
            self._holding.append(link)
            return True

    def _forward_responses(self, link: Link) -> None:
        with suppress(OSError):
            while response := read_frame(link.broker):
                if not link.held:
                    link.client.sendall(response.replace(self._brokers_host.encode(), self._host.encode()))
                elif answers(response, link.held):
                    break
        link.handled.set()
        shut_down(link.client)


def answers(response: bytes, request: bytes) -> bool:
    """Compares their correlation ids."""
    return response[4:8] == request[8:12]


def read_frame(source: socket.socket) -> bytes:
    """With its length. It is empty at the end of the connection."""
    length = source.recv(4, socket.MSG_WAITALL)
    return length + source.recv(int.from_bytes(length, "big"), socket.MSG_WAITALL) if length else b""


def shut_down(connection: socket.socket) -> None:
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


def spawn(work: Callable[[], None]) -> None:
    threading.Thread(target=work, daemon=True).start()
