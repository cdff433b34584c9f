"""Three brokers that check tokens and passwords, with rules from the guide."""

import secrets
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import guide
from brokers import Brokers, running, wait_for
from clients import felix, felix_program, librdkafka_settings
from tokens import service_account_token
from topics import Topics

# The test's own client. The programs under test get only the rights that the guide gives them.
TESTER = {"user": "password:tester", "may": ["publish", "subscribe", "manage"]}


@dataclass(frozen=True)
class Closed:
    brokers: Brokers
    topics: Topics
    # Of all users.
    password: str
    # Of the ServiceAccount shop/clicks.
    token: str

    def replacements(self) -> dict[str, str]:
        """For what the guide prints."""
        return {
            "demo.felix.svc:9092": self.brokers.bootstrap(),
            "/etc/felix/ca.crt": str(self.brokers.ca),
            "PASSWORD": self.password,
        }

    def java_settings(self, user: str, secret: str | None = None) -> dict[str, str]:
        return guide.properties("client.properties", self.replacements() | {"USER": user, "PASSWORD": secret or self.password})


@contextmanager
def closed_cluster(folder: Path, rules: list[dict[str, Any]], flags: Sequence[str] = ()) -> Iterator[Closed]:
    password, access = secrets.token_hex(16), [TESTER, *rules]
    token, kubernetes = service_account_token("shop", "clicks")
    names = sorted({rule["user"].removeprefix("password:") for rule in access if "user" in rule})
    with running(felix_program("felix-broker"), folder / "felix", flags=flags) as brokers:
        password_hash = felix(brokers, "hash-password", given=password).strip()
        users = [{"name": name, "passwordHash": password_hash} for name in names]
        spec = {"type": "token", "kubernetes": kubernetes, "users": users, "access": access}
        brokers.call("PUT", "authentication", {"spec": spec})

        def is_closed(number: int) -> bool:
            return bool(brokers.call("GET", "authentication", number=number)["spec"]["type"] == "token")

        wait_for("all brokers to ask for tokens", lambda: all(map(is_closed, brokers.numbers)))
        login = {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", "sasl.username": "tester", "sasl.password": password}
        yield Closed(brokers, Topics(librdkafka_settings(brokers) | login), password, token)
