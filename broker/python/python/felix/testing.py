"""Broker processes for tests. With pytest, the fixtures `felix_broker` and `felix_cluster` give each test its own."""

import json
import os
import shutil
import subprocess
import time
from collections.abc import Iterable
from os import PathLike
from pathlib import Path
from typing import Any

from . import aio
from ._admin import Admin
from ._client import Client
from ._errors import FinalError
from ._test_cluster import call_admin_api, free_ports, make_credentials

__all__ = ["Broker", "Cluster"]

_START_TIMEOUT = 60.0
_POLL_INTERVAL = 0.01


class _Watchdog:
    """A shell that kills a process once this one has ended, however it ends. It waits for the end of a pipe from this process."""

    def __init__(self, process_id: int) -> None:
        command = ["/bin/sh", "-c", f"read line; kill -9 {process_id}"]
        # In a session of its own, it outlives a signal to the whole process group.
        self._shell = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            bufsize=0,
            start_new_session=True,
        )
        _watchdogs.add(self)

    def cancel(self) -> None:
        _watchdogs.discard(self)
        self._shell.kill()
        self._shell.wait()
        self.close_pipe()

    def close_pipe(self) -> None:
        if self._shell.stdin is not None:
            self._shell.stdin.close()


_watchdogs: set[_Watchdog] = set()


def _close_inherited_pipes() -> None:
    """The child of a fork must not keep its parent's brokers alive."""
    for watchdog in _watchdogs:
        watchdog.close_pipe()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_inherited_pipes)


class _Target:
    """What the program under test connects to."""

    address: str
    admin_address: str
    kafka_address: str
    """For `bootstrap.servers` of Kafka's clients. They connect without TLS, and may create topics."""
    ca_file: Path
    admin_token_file: Path

    def client(self, **options: Any) -> Client:
        """A new connection. The options are those of `felix.Client`."""
        return Client(self.address, ca_file=self.ca_file, **options)

    def aio_client(self, **options: Any) -> aio.Client:
        """The same for asyncio. `async with` connects it."""
        return aio.Client(self.address, ca_file=self.ca_file, **options)

    def admin(self, **options: Any) -> Admin:
        """A client of its admin API. The options are those of `felix.Admin`."""
        return Admin(self.admin_address, ca_file=self.ca_file, token_file=self.admin_token_file, **options)

    def aio_admin(self, **options: Any) -> aio.Admin:
        """The same for asyncio."""
        return aio.Admin(self.admin_address, ca_file=self.ca_file, token_file=self.admin_token_file, **options)


class Broker(_Target):
    """A broker on loopback, with ports that the system chooses. `with` starts it, and kills it at the end.

    It is also killed when this process ends, even by a signal.
    """

    def __init__(self, folder: str | PathLike[str], *, program: str | PathLike[str] = "felix-broker", flags: Iterable[str] = ()):
        """Takes a folder for its data and its log, the program or its name on the `PATH`, and further flags for it."""
        self.folder = Path(folder).absolute()
        self.ca_file = self.folder / "felix-data/tls/ca.crt"
        self.admin_token_file = self.folder / "felix-data/admin/token"
        self.log_file = self.folder / "broker.log"
        self.address = self.admin_address = self.kafka_address = "127.0.0.1:0"
        self._program, self._flags = os.fspath(program), list(flags)
        self._process: subprocess.Popen[bytes] | None = None
        self._watchdog: _Watchdog | None = None

    def start(self) -> None:
        """Starts it, and waits until it serves. After `kill`, it has the same addresses and data as before."""
        if self._process is not None:
            raise FinalError("the broker runs already; call kill() first")
        program = shutil.which(self._program)
        if program is None:
            raise FinalError(f"the program {self._program} was not found; install it, and add its folder to the PATH")
        command = [os.path.abspath(program), f"--quic-bind={self.address}", f"--admin-bind={self.admin_address}"]
        given = {flag.partition("=")[0] for flag in self._flags}
        if "--kafka-bind" not in given:
            command += [f"--kafka-bind={self.kafka_address}", *({"--kafka-plaintext", "--kafka-manage-topics"} - given)]
        command += ["--metrics-bind=127.0.0.1:0", "--log-format=json", *self._flags]
        # The broker would take the variables of the program under test for its own settings. One lane is enough for a test.
        environment = {name: value for name, value in os.environ.items() if "FELIX_" not in name} | {"FELIX_LANES": "1"}
        self.folder.mkdir(parents=True, exist_ok=True)
        with self.log_file.open("wb") as log:
            self._process = subprocess.Popen(command, cwd=self.folder, env=environment, stdout=log, stderr=log)
        try:
            self._watchdog = _Watchdog(self._process.pid)
            self.address, self.admin_address, self.kafka_address = self._wait_for_addresses(self._process)
        except BaseException:
            self.kill()
            raise

    def kill(self) -> None:
        """Ends the process at once, as a crash would."""
        if self._process is not None:
            self._process.kill()
            # The wait frees the broker's process id, which the watchdog must then no longer use.
            if self._watchdog is not None:
                self._watchdog.cancel()
                self._watchdog = None
            self._process.wait()
            self._process = None

    def __enter__(self) -> "Broker":
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def _wait_for_addresses(self, process: subprocess.Popen[bytes]) -> tuple[str, str, str]:
        deadline = time.monotonic() + _START_TIMEOUT
        while process.poll() is None and time.monotonic() < deadline:
            # The last line may be incomplete.
            for line in self.log_file.read_bytes().split(b"\n")[:-1]:
                if b'"the broker serves"' in line:
                    fields = json.loads(line)["fields"]
                    return fields["quic"], fields["admin"], fields.get("kafka", self.kafka_address)
            time.sleep(_POLL_INTERVAL)
        raise FinalError(f"the broker has not started; its log says:\n{self.log_file.read_text(errors='replace')}")


class Cluster(_Target):
    """Three brokers on loopback, for quorum streams and failovers. `with` starts them, and kills them at the end.

    It needs the program `openssl`, which makes their certificate.
    """

    def __init__(self, folder: str | PathLike[str], *, program: str | PathLike[str] = "felix-broker", flags: Iterable[str] = ()):
        """Takes the same as `Broker`."""
        self.folder = Path(folder).absolute()
        self.ca_file, self.admin_token_file = self.folder / "tls.crt", self.folder / "token"
        key = self.folder / "tls.key"
        peers = [f"127.0.0.1:{port}" for port in free_ports(3)]
        shared = ["--cluster-id=test", f"--join={','.join(peers)}", f"--admin-token-file={self.admin_token_file}"]
        shared += [f"--tls-cert={self.ca_file}", f"--tls-key={key}", f"--peer-cert={self.ca_file}", f"--peer-key={key}"]
        shared += [f"--peer-ca={self.ca_file}", *flags]
        self.brokers: list[Broker] = []
        """Each has its own `kill` and `start`."""
        for number, peer in enumerate(peers):
            name = f"broker-{number}"
            broker = Broker(self.folder / name, program=program, flags=[f"--broker-name={name}", f"--peer-bind={peer}", *shared])
            broker.ca_file, broker.admin_token_file = self.ca_file, self.admin_token_file
            self.brokers.append(broker)

    def __enter__(self) -> "Cluster":
        make_credentials(self.ca_file, self.folder / "tls.key", self.admin_token_file)
        try:
            for broker in self.brokers:
                broker.start()
            self.address = ",".join(broker.address for broker in self.brokers)
            self.admin_address = ",".join(broker.admin_address for broker in self.brokers)
            self.kafka_address = ",".join(broker.kafka_address for broker in self.brokers)
            self._bootstrap()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for broker in self.brokers:
            broker.kill()

    def _bootstrap(self) -> None:
        def call(broker: Broker, method: str, path: str) -> dict[str, Any]:
            return call_admin_api(broker.admin_address, self.ca_file, self.admin_token_file, method, path)

        def is_ready(broker: Broker) -> bool:
            view = call(broker, "GET", "cluster")
            voters = [peer for peer in view.get("brokers", []) if peer["up"] and peer["voter"]]
            return view.get("state") == "serving" and len(voters) == len(self.brokers)

        deadline = time.monotonic() + _START_TIMEOUT
        while not all(map(is_ready, self.brokers)):
            if time.monotonic() > deadline:
                raise FinalError(f"the cluster has not started; the brokers' logs are in {self.folder}")
            # It fails while a peer is not found yet, and has no effect once the cluster exists.
            call(self.brokers[0], "POST", "cluster/found")
            time.sleep(_POLL_INTERVAL)
