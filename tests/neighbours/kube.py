"""Runs commands against the cluster of dev/kube, and waits for what they show."""

import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TypeVar

ROOT = Path(__file__).resolve().parents[2]
KEEP = bool(os.environ.get("KEEP"))
TIMEOUT_SECONDS = 600

Object = dict[str, Any]
T = TypeVar("T")


class CommandError(Exception):
    """A command has failed."""


def run(*command: str | Path, text: str = "") -> str:
    """Gives the text to the command, and returns its output."""
    done = subprocess.run(command, input=text, capture_output=True, text=True, cwd=ROOT, timeout=2 * TIMEOUT_SECONDS)
    if done.returncode != 0:
        raise CommandError(f"{' '.join(map(str, command))} exited with {done.returncode}: {done.stderr}{done.stdout}")
    return done.stdout


def kubectl(namespace: str, *arguments: str, text: str = "") -> str:
    return run("kubectl", "--namespace", namespace, *arguments, text=text)


def get(namespace: str, *arguments: str) -> Object:
    found: Object = json.loads(kubectl(namespace, "get", *arguments, "--output=json"))
    return found


def patch(namespace: str, name: str, change: Object) -> None:
    kubectl(namespace, "patch", name, "--type=merge", "--patch", json.dumps(change))


def await_condition(namespace: str, condition: str, *names: str) -> None:
    kubectl(namespace, "wait", f"--for=condition={condition}", f"--timeout={TIMEOUT_SECONDS}s", *names)


def until(what: str, look: Callable[[], T | None]) -> T:
    """Returns the first true result. A command that fails counts as none."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        last: object
        try:
            last = found = look()
            if found:
                return found
        except CommandError as error:
            last = error
        assert time.monotonic() < deadline, f"waited {TIMEOUT_SECONDS} s until {what}, and last saw: {last}"
        time.sleep(2)


def parse(yaml: str) -> list[Object]:
    """The objects of a manifest."""
    rest = run("kubectl", "patch", "--local", "--filename=-", "--type=merge", "--patch={}", "--output=json", text=yaml)
    objects = []
    while rest := rest.lstrip():
        found, end = json.JSONDecoder().raw_decode(rest)
        objects.append(found)
        rest = rest[end:]
    return objects


def resource(version: str, kind: str, namespace: str | None, name: str, **fields: object) -> Object:
    metadata = {"name": name} if namespace is None else {"name": name, "namespace": namespace}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


def as_list(objects: tuple[Object, ...]) -> str:
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})


def apply(*objects: Object) -> None:
    run("kubectl", "apply", "--server-side", "--force-conflicts", "--filename=-", text=as_list(objects))
    definitions = [f"crd/{each['metadata']['name']}" for each in objects if each["kind"] == "CustomResourceDefinition"]
    if definitions:
        until("the definitions are established", lambda: kubectl("default", "wait", "--for=condition=Established", *definitions))


@contextmanager
def applied(*objects: Object) -> Iterator[None]:
    try:
        apply(*objects)
        yield
    finally:
        if not KEEP:
            run("kubectl", "delete", "--ignore-not-found", "--filename=-", text=as_list(objects[::-1]))


def built(neighbour: str) -> Path:
    """The folder with the neighbour's program and manifests. The nodes get its image, if it has one."""
    folder = Path(run(ROOT / "tests/neighbours/build", neighbour).strip())
    if (folder / "image.tar").exists():
        run(ROOT / "dev/kube", "load", folder / "image.tar")
    return folder
