"""Azurite, which emulates Azure's Blob Storage, and a token service for a workload identity. Both listen on loopback."""

import base64
import json
import os
import secrets
import ssl
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from http.client import HTTPSConnection
from pathlib import Path
from urllib.parse import parse_qsl

from brokers import DEADLINE_SECONDS, free_ports, make_keys, wait_for
from mock_bucket import Request, Response, serving
from processes import Command, started
from stores import BUCKET, Store, accepts, tls_in

HOST = "127.0.0.1"
ACCOUNT = "felix"
TENANT = "tenant"


def access_token() -> str:
    """Azurite checks the claims of a token, but not its signature."""
    now = int(time.time())
    claims = {"aud": "https://storage.azure.com", "iss": f"https://sts.windows.net/{TENANT}/"}
    parts = [{"alg": "none", "typ": "JWT"}, claims | {"iat": now - 60, "nbf": now - 60, "exp": now + 3600}]
    return "".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") + "." for part in parts)


@contextmanager
def azurite(folder: Path) -> Iterator[Store]:
    """It has one container, and takes the account's key or a token."""
    folder.mkdir(parents=True)
    make_keys(folder, HOST)
    key = base64.b64encode(secrets.token_bytes(32)).decode()
    [port] = free_ports(HOST, 1)
    flags = [f"--blobHost={HOST}", f"--blobPort={port}", f"--location={folder}", "--disableTelemetry", "--skipApiVersionCheck"]
    flags += ["--oauth=basic", f"--cert={folder}/broker.crt", f"--key={folder}/broker.key"]
    # It reads a flag and its value only as two words.
    words = [word for flag in flags for word in flag.split("=", 1)]
    command: Command = ["env", f"AZURITE_ACCOUNTS={ACCOUNT}:{key}", os.environ["AZURITE"], *words]
    with (folder / "log").open("w") as log, started(command, log, log) as server:
        wait_for("Azurite", lambda: server.poll() is not None or accepts(HOST, port))
        assert server.poll() is None, (folder / "log").read_text()
        context = ssl.create_default_context(cafile=folder / "ca.crt")
        with closing(HTTPSConnection(HOST, port, context=context, timeout=DEADLINE_SECONDS)) as connection:
            headers = {"authorization": f"Bearer {access_token()}", "x-ms-version": "2023-11-03"}
            connection.request("PUT", f"/{ACCOUNT}/{BUCKET}?restype=container", headers=headers)
            response = connection.getresponse()
            assert response.status == 201, response.read()
        variables = {"AZURE_STORAGE_ACCOUNT_NAME": ACCOUNT, "AZURE_STORAGE_ACCOUNT_KEY": key}
        variables |= {"AZURE_STORAGE_ENDPOINT": f"https://{HOST}:{port}/{ACCOUNT}", "FELIX_STORE_CA": str(folder / "ca.crt")}
        yield Store(f"az://{BUCKET}/felix", variables, server)


@contextmanager
def workload_identity(store: Store, folder: Path) -> Iterator[Store]:
    """The store of `azurite(folder)` without its key, and with the variables that Azure's webhook gives a pod."""
    assertion = secrets.token_hex(16)
    (folder / "federated-token").write_text(assertion)

    def exchange(request: Request) -> Response:
        form = dict(parse_qsl(request.body.decode()))
        if request.path != f"/{TENANT}/oauth2/v2.0/token" or form["client_assertion"] != assertion:
            return Response(401, b'{"error": "invalid_client"}')
        return Response(200, json.dumps({"access_token": access_token(), "expires_in": 3600}).encode())

    with serving(exchange, HOST, tls_in(folder)) as authority:
        variables = {name: value for name, value in store.variables.items() if name != "AZURE_STORAGE_ACCOUNT_KEY"}
        variables |= {"AZURE_CLIENT_ID": "client", "AZURE_TENANT_ID": TENANT, "AZURE_AUTHORITY_HOST": f"{authority}/"}
        yield replace(store, variables=variables | {"AZURE_FEDERATED_TOKEN_FILE": str(folder / "federated-token")})
