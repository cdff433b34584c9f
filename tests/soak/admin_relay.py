"""A relay of the admin API that lists only one stream.

`felix backup` copies all streams that are listed, and an hour of the main load is larger than all data may be.
"""

import json
import ssl
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from brokers import DEADLINE_SECONDS, Brokers


@contextmanager
def listing_only(brokers: Brokers, stream: str) -> Iterator[str]:
    """Yields the relay's address."""
    trust = ssl.create_default_context(cafile=brokers.ca)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            with closing(HTTPSConnection(brokers.address(1, "admin"), context=trust, timeout=DEADLINE_SECONDS)) as connection:
                connection.request("GET", self.path, headers=dict(self.headers))
                response = connection.getresponse()
                body = response.read()
            if self.path == "/api/v1/streams" and response.status == 200:
                listed = json.loads(body)
                listed["streams"] = [each for each in listed["streams"] if each["name"] == stream]
                body = json.dumps(listed).encode()
            self.send_response(response.status)
            self.send_header("content-type", "application/json")
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *arguments: object) -> None:
            pass

    identity = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    identity.load_cert_chain(brokers.folder / "broker.crt", brokers.folder / "broker.key")
    with ThreadingHTTPServer((brokers.host, 0), Handler) as server:
        server.socket = identity.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"{brokers.host}:{server.server_port}"
        finally:
            server.shutdown()
