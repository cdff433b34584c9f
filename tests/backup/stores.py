"""The stores under test, and `felix` with their credentials. dev/check/backup names the programs in variables."""

import json
import os
import secrets
import socket
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime, timezone
from pathlib import Path
from tempfile import TemporaryDirectory

from brokers import DEADLINE_SECONDS, Brokers, free_ports, wait_for
from clients import felix_program, run
from processes import Command, started

BUCKET = "backups"
# Without an endpoint and credentials, `felix` would ask a cloud's public hosts or its metadata address. One set must be complete.
NEEDED_VARIABLES: dict[str, list[set[str]]] = {
    "file": [set()],
    "s3": [{"AWS_ENDPOINT_URL", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"}],
    "az": [
        {"AZURE_STORAGE_ENDPOINT", "AZURE_STORAGE_ACCOUNT_KEY"},
        {"AZURE_STORAGE_ENDPOINT", "AZURE_AUTHORITY_HOST", "AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_FEDERATED_TOKEN_FILE"},
    ],
}


@dataclass(frozen=True)
class Store:
    url: str
    variables: dict[str, str] = field(default_factory=dict)
    server: "subprocess.Popen[str] | None" = None

    def __post_init__(self) -> None:
        choices = NEEDED_VARIABLES[self.url.partition("://")[0]]
        assert any(needed <= self.variables.keys() for needed in choices), f"{self.url} needs one of {choices}"

    def start(self, brokers: Brokers, *arguments: str) -> "subprocess.Popen[str]":
        """Starts `felix` with the store's address in place of URL. It inherits no variable, such as a developer's credentials."""
        addresses = {
            variable: ",".join(brokers.address(number, listener) for number in brokers.numbers)
            for variable, listener in (("FELIX_ADDRESS", "quic"), ("FELIX_ADMIN_API", "admin"))
        }
        command: Command = [felix_program("felix"), *(word.replace("URL", self.url) for word in arguments)]
        env = brokers.cli_variables() | addresses | self.variables
        return subprocess.Popen(command, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def run(self, brokers: Brokers, *arguments: str, code: int = 0) -> str:
        return ended(self.start(brokers, *arguments), code)


def until_now() -> str:
    return f"--until={datetime.now(timezone.utc).isoformat()}"


def ended(process: "subprocess.Popen[str]", *codes: int) -> str:
    """Returns the output of a process that must end with one of these codes."""
    try:
        output, _ = process.communicate(timeout=DEADLINE_SECONDS)
    finally:
        process.kill()
    assert process.returncode in codes, output
    return output


@contextmanager
def seaweedfs(folder: Path, host: str = "127.0.0.1") -> Iterator[Store]:
    """A real S3 server with one bucket."""
    folder.mkdir(parents=True)
    key, secret = "felix", secrets.token_hex(16)
    identity = {"name": key, "credentials": [{"accessKey": key, "secretKey": secret}], "actions": ["Read", "Write", "List"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
    names = [f"{part}.port{suffix}" for part in ("master", "volume", "filer", "s3") for suffix in ("", ".grpc")]
    ports = dict(zip(names, free_ports(host, len(names)), strict=True))
    flags = [f"-dir={folder}", f"-ip={host}", f"-ip.bind={host}", "-s3", f"-s3.config={folder}/s3.json", "-s3.port.iceberg=0"]
    flags += ["-master.telemetry=false", "-volume.max=64", "-master.volumeSizeLimitMB=256", "-master.raftHashicorp"]
    command: Command = [os.environ["WEED"], "server", *flags, *(f"-{name}={port}" for name, port in ports.items())]
    with (folder / "log").open("w") as log, started(command, log, log) as server:
        wait_for("the S3 server", lambda: accepts(host, ports["s3.port"]))
        shell = [os.environ["WEED"], "shell", f"-master={host}:{ports['master.port']}.{ports['master.port.grpc']}"]
        run(shell, f"s3.bucket.create -name {BUCKET}\n")
        variables = {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret, "AWS_ALLOW_HTTP": "true"}
        yield Store(f"s3://{BUCKET}/felix", variables | {"AWS_ENDPOINT_URL": f"http://{host}:{ports['s3.port']}"}, server)


def tls_in(folder: Path) -> ssl.SSLContext:
    """For a server with the keys that `make_keys` has written there."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "broker.crt", folder / "broker.key")
    return context


def accepts(host: str, port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0


if __name__ == "__main__":
    with TemporaryDirectory() as name, seaweedfs(Path(name) / "s3", sys.argv[1]) as served:
        print(json.dumps(served.variables), flush=True)
        sys.stdin.read()
