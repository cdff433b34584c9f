"""A bucket in memory on loopback, which speaks as much of S3 as backups need, and fails as a test tells it to."""

import re
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

from stores import BUCKET, Store


@dataclass(frozen=True)
class Request:
    method: str
    """LIST for a listing, and DELETE also for the POST that deletes several objects."""
    path: str
    """For a listing, its prefix."""
    query: dict[str, str]
    headers: dict[str, str]
    body: bytes


@dataclass(frozen=True)
class Response:
    status: int
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)
    breaks_off: bool = False
    """Whether the connection ends before the body is whole."""


def error(status: int, code: str, headers: dict[str, str] | None = None) -> Response:
    return Response(status, f"<Error><Code>{code}</Code></Error>".encode(), headers or {})


class Server(ThreadingHTTPServer):
    # A restore opens many connections at once.
    request_queue_size = 128

    def __init__(self, host: str, respond: Callable[[Request], Response]) -> None:
        super().__init__((host, 0), Handler)
        self.respond = respond

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Clients hang up, and refuse certificates."""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Server

    def serve(self) -> None:
        parts = urlsplit(self.path)
        query = dict(parse_qsl(parts.query, keep_blank_values=True))
        method = "LIST" if "list-type" in query else "DELETE" if "delete" in query else self.command
        path = query.get("prefix", unquote(parts.path).removeprefix(f"/{BUCKET}/"))
        headers = {name.lower(): value for name, value in self.headers.items()}
        body = self.rfile.read(int(headers.get("content-length", 0)))
        response = self.server.respond(Request(method, path, query, headers, body))
        self.send_response(response.status)
        self.send_header("content-length", str(len(response.body) + response.breaks_off))
        for name, value in ({"etag": '"1"', "last-modified": "Mon, 04 May 2026 12:00:00 GMT"} | response.headers).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(response.body)
        self.close_connection = response.breaks_off

    do_GET = do_PUT = do_POST = do_DELETE = serve

    def log_message(self, format: str, *arguments: Any) -> None:
        pass


@contextmanager
def serving(respond: Callable[[Request], Response], host: str = "127.0.0.1", tls: ssl.SSLContext | None = None) -> Iterator[str]:
    """Yields the URL of a server."""
    with Server(host, respond) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield f"{'https' if tls else 'http'}://{host}:{server.server_port}"
        finally:
            server.shutdown()


class Bucket:
    def __init__(self) -> None:
        self.objects: dict[str, bytes] = {}
        self.requests: list[Request] = []
        self.listed: list[str] = []
        self.interfere: Callable[[Request], Response | None] = lambda _: None
        """Sees each request first, and may respond to it."""

    @contextmanager
    def served(self, host: str = "127.0.0.1", tls: ssl.SSLContext | None = None) -> Iterator[Store]:
        with serving(self._respond, host, tls) as endpoint:
            variables = {"AWS_ACCESS_KEY_ID": "felix", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_REGION": "us-east-1"}
            variables |= {"AWS_ENDPOINT_URL": endpoint, "AWS_ALLOW_HTTP": "false" if tls else "true"}
            yield Store(f"s3://{BUCKET}/felix", variables)

    def _respond(self, request: Request) -> Response:
        self.requests.append(request)
        if response := self.interfere(request):
            return response
        if request.method == "LIST":
            return self._list(request.path, request.query.get("start-after", ""))
        if request.method == "DELETE":
            for name in re.findall("<Key>(.*?)</Key>", request.body.decode()):
                self.objects.pop(name, None)
            return Response(200, b"<DeleteResult><Deleted><Key>any</Key></Deleted></DeleteResult>")
        if request.method == "PUT":
            self.objects[request.path] = request.body
            return Response(200)
        return Response(200, self.objects[request.path]) if request.path in self.objects else error(404, "NoSuchKey")

    def _list(self, prefix: str, after: str) -> Response:
        sizes = {
            name: len(body) for name, body in sorted(self.objects.copy().items()) if name.startswith(prefix) and name > after
        }
        self.listed += sizes
        time = "<LastModified>2026-05-04T12:00:00.000Z</LastModified>"
        rows = "".join(f"<Contents><Key>{name}</Key><Size>{size}</Size>{time}</Contents>" for name, size in sizes.items())
        return Response(200, f"<ListBucketResult>{rows}</ListBucketResult>".encode())
