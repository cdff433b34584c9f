"""As much of Kubernetes' API as Helm and kubectl need to wait for one custom resource, whose status never changes."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qs, urlsplit

GROUP_VERSION = "felix.dev/v1alpha1"
# Helm stores its releases there. It never reads back the one that it installs.
SECRETS = "/api/v1/namespaces/default/secrets"


def discovery(kind: str) -> dict[str, Any]:
    version = {"groupVersion": GROUP_VERSION, "version": "v1alpha1"}
    resource = {
        "name": f"{kind.lower()}s",
        "singularName": kind.lower(),
        "kind": kind,
        "namespaced": True,
        "verbs": ["create", "get", "list", "watch"],
    }
    return {
        "/version": {"major": "1", "minor": "34", "gitVersion": "v1.34.0"},
        SECRETS: {"apiVersion": "v1", "kind": "SecretList", "items": []},
        "/api": {"kind": "APIVersions", "versions": []},
        "/apis": {"kind": "APIGroupList", "groups": [{"name": "felix.dev", "versions": [version], "preferredVersion": version}]},
        f"/apis/{GROUP_VERSION}": {"kind": "APIResourceList", "groupVersion": GROUP_VERSION, "resources": [resource]},
    }


@contextmanager
def serving(resource: dict[str, Any]) -> Iterator[str]:
    """Yields the server's address. The resource exists once a client has created it."""
    kind, metadata = resource["kind"], resource["metadata"]
    collection = f"/apis/{GROUP_VERSION}/namespaces/{metadata['namespace']}/{kind.lower()}s"
    documents = discovery(kind)
    ended = threading.Event()

    class Handler(BaseHTTPRequestHandler):
        def reply(self, code: int, body: object) -> None:
            self.send_response(code)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            if body is not None:
                self.wfile.write(json.dumps(body).encode())

        def refuse(self, code: int, reason: str) -> None:
            self.reply(code, {"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": code, "reason": reason})

        def do_PUT(self) -> None:
            self.do_POST()

        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            if self.path.startswith(SECRETS):
                self.reply(200, {"apiVersion": "v1", "kind": "Secret"})
                return
            documents[f"{collection}/{metadata['name']}"] = resource
            documents[collection] = {
                "apiVersion": GROUP_VERSION,
                "kind": f"{kind}List",
                "metadata": {"resourceVersion": "1"},
                "items": [resource],
            }
            self.reply(201, resource)

        def do_GET(self) -> None:
            url = urlsplit(self.path)
            query = parse_qs(url.query)
            if "sendInitialEvents" in query:
                # The client then lists before it watches.
                self.refuse(422, "Invalid")
            elif "watch" in query:
                self.reply(200, None)
                ended.wait()
            elif url.path in documents:
                self.reply(200, documents[url.path])
            else:
                self.refuse(404, "NotFound")

        def log_message(self, format: str, *args: Any) -> None:
            """A failed test shows the tool's own output."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            ended.set()
            server.shutdown()
