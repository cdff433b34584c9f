"""What `felix.testing.Cluster` needs beside its brokers: ports, credentials and the routes that `Admin` lacks."""

import json
import secrets
import shutil
import socket
import ssl
import subprocess
from contextlib import ExitStack, closing
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from ._errors import FinalError

_TIMEOUT = 30.0

# One certificate serves as that of all brokers, and as their CA.
_CERTIFICATE = """
[req]
prompt = no
distinguished_name = name
x509_extensions = extensions
[name]
CN = felix test cluster
[extensions]
basicConstraints = CA:FALSE
subjectAltName = IP:127.0.0.1, DNS:localhost, DNS:peer.test.felix.internal
"""


def free_ports(count: int) -> list[int]:
    """Peers have to know each other's ports before they start. Each is free for UDP and for TCP."""
    ports: list[int] = []
    with ExitStack() as held:
        while len(ports) < count:
            udp, tcp = (held.enter_context(socket.socket(type=kind)) for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM))
            tcp.bind(("127.0.0.1", 0))
            try:
                udp.bind(tcp.getsockname())
            except OSError:
                continue
            ports.append(tcp.getsockname()[1])
    return ports


def make_credentials(certificate: Path, key: Path, token: Path) -> None:
    if shutil.which("openssl") is None:
        raise FinalError("a test cluster needs the program openssl; install it, and add its folder to the PATH")
    certificate.parent.mkdir(parents=True, exist_ok=True)
    config = certificate.with_name("openssl.cnf")
    config.write_text(_CERTIFICATE)
    new_key = ["-newkey", "rsa:2048", "-nodes", "-keyout", str(key)]
    command = ["openssl", "req", "-x509", "-days", "30", "-config", str(config), "-out", str(certificate), *new_key]
    subprocess.run(command, check=True, capture_output=True)
    token.touch(0o600)
    token.write_text(secrets.token_hex(32))


def call_admin_api(address: str, ca_file: Path, token_file: Path, method: str, path: str) -> dict[str, Any]:
    """Returns the body of the response, whatever its status."""
    context = ssl.create_default_context(cafile=ca_file)
    with closing(HTTPSConnection(address, context=context, timeout=_TIMEOUT)) as connection:
        connection.request(method, f"/api/v1/{path}", headers={"Authorization": f"Bearer {token_file.read_text()}"})
        body: dict[str, Any] = json.loads(connection.getresponse().read() or "{}")
        return body
