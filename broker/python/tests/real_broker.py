"""A broker process on loopback, its admin API, and waits for events."""

import json
import os
import ssl
import subprocess
import sys
import textwrap
import threading
import time
from collections.abc import Callable
from http.client import HTTPSConnection
from pathlib import Path

import felix.testing

FELIX = Path(os.environ["BROKER_PROGRAM"]).with_name("felix")


def until(has_happened: Callable[[], object]) -> None:
    """Waits for an event. The deadline of each test ends the wait."""
    while not has_happened():
        time.sleep(0.01)


def when_waiting(action: Callable[[], object]) -> None:
    """Runs the action on another thread, once that has repeatedly seen this thread blocked at one place in the package."""
    waiting = threading.get_ident()
    places = []

    def stands_still() -> bool:
        frame = sys._current_frames()[waiting]
        places.append((frame, frame.f_lasti))
        return frame.f_globals["__package__"] == "felix" and places[-5:] == places[-1:] * 5

    def act() -> None:
        until(stands_still)
        action()

    threading.Thread(target=act, daemon=True).start()


class Broker(felix.testing.Broker):
    def __init__(self, folder: Path, *flags: str) -> None:
        super().__init__(folder, program=os.environ["BROKER_PROGRAM"], flags=flags)

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid

    def stop(self) -> None:
        """Shuts the broker down, so that its clients are told at once."""
        assert self._process is not None
        self._process.terminate()
        self._process.wait()
        self.kill()

    def request(self, method: str, path: str, body: dict[str, object] | None = None) -> bytes:
        token = self.admin_token_file.read_text().strip()
        connection = HTTPSConnection(self.admin_address, context=ssl.create_default_context(cafile=self.ca_file))
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        connection.request(method, f"/api/v1/{path}", None if body is None else json.dumps(body), headers)
        answer = connection.getresponse()
        content = answer.read()
        assert answer.status < 300, content
        connection.close()
        return content

    def put(self, path: str, body: dict[str, object]) -> None:
        self.request("PUT", path, body)

    def put_stream(self, name: str, spec: dict[str, object]) -> None:
        """Creates or changes a memory stream, unless the spec names a class."""
        self.put(f"streams/{name}", {"owner": "tests", "spec": {"class": "memory"} | spec})

    def ask_for_password(self, user: str, password: str, rules: list[dict[str, object]]) -> None:
        hashed = subprocess.check_output([FELIX, "hash-password"], input=password, text=True).strip()
        self.put(
            "authentication", {"spec": {"type": "token", "users": [{"name": user, "passwordHash": hashed}], "access": rules}}
        )

    def run(self, program: str, head: str | None = None) -> str:
        """Runs a program in a process of its own, which must end cleanly. Returns what it has printed.

        Unless `head` takes their place, the program has `felix` and `connect()`.
        """
        connect = f"connect = lambda **more: felix.Client({self.address!r}, ca_file={str(self.ca_file)!r}, **more)"
        head = head or f"import felix\n{connect}\n"
        # From 3.12 on, Python warns of every fork of a process with threads.
        command = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", head + textwrap.dedent(program)]
        ended = subprocess.run(command, cwd=self.folder, capture_output=True, text=True)
        assert (ended.returncode, ended.stderr) == (0, ""), ended.stderr
        return ended.stdout
