"""The manual's recipes for tracing and testing work, and the wheel's types are those of its module."""

import os
import re
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from importlib.resources import files
from pathlib import Path
from typing import Any

import felix
import felix.testing
import pytest
from opentelemetry import context, propagate

from real_broker import Broker, until

MANUAL = Path(__file__).parents[3] / "docs/src"


def program_on(page: str, beginning: str) -> str:
    programs: list[str] = re.findall(r"```python\n(.*?)```", (MANUAL / page).read_text(encoding="utf-8"), re.DOTALL)
    (program,) = (program for program in programs if program.startswith(beginning))
    return program


TRACING = program_on("python.md", "from opentelemetry")
TESTING = program_on("testing.md", "# test_orders.py")


def test_the_recipe_for_tracing_passes_the_context_on_to_jobs_and_dead_letters(broker: Broker, client: felix.Client) -> None:
    names: dict[str, Any] = {}
    exec(TRACING, names)
    sent = {
        "traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
        "tracestate": "shop=7",
        "baggage": "table=4",
    }
    broker.put_stream("dead", {})
    orders = client.member("orders", "billing", session_timeout=60, dead_letters="dead", max_attempts=1)
    dead = client.subscribe("dead")
    attached = context.attach(propagate.extract(sent))
    client.publisher("orders").publish("x", headers={**names["trace_headers"](), "binary": b"\xff"})
    context.detach(attached)
    job = orders.receive()
    job.nack(0)
    # A member publishes dead letters while it waits for a job.
    with ThreadPoolExecutor() as pool:
        pool.submit(list, orders)
        letter = dead.receive()
        orders.stop()
    for record in (job.record, letter):
        arrived: dict[str, str] = {}
        propagate.inject(arrived, names["trace_context"](record))
        assert arrived == sent


def run_pytest(folder: Path, tests: str, path: Path) -> subprocess.CompletedProcess[str]:
    (folder / "test_recipe.py").write_text(tests)
    # The broker would refuse this variable of the program under test.
    environment = os.environ | {"PATH": str(path), "FELIX_ADDRESS": "localhost:1"}
    command = [sys.executable, "-m", "pytest", "--basetemp", str(folder / "tests")]
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True)


def test_the_fixture_gives_each_test_its_own_broker_and_stops_it(tmp_path: Path) -> None:
    more = """
BROKERS = []

def test_it_fails(felix_broker):
    BROKERS.append(felix_broker.admin(timeout=0.5))
    assert felix_broker.admin().streams()

def test_its_broker_is_gone():
    with pytest.raises(felix.RetryError):
        BROKERS[0].streams()
"""
    ended = run_pytest(tmp_path, "import felix, pytest\n" + TESTING + more, Path(os.environ["BROKER_PROGRAM"]).resolve().parent)
    assert re.search("assert \\[\\].*the broker serves.*1 failed, 3 passed", ended.stdout, re.DOTALL), ended.stdout


def test_the_broker_ends_with_a_process_that_is_killed_and_leaves_a_child(tmp_path: Path) -> None:
    program = """
import os, signal, sys, felix.testing
broker = felix.testing.Broker(sys.argv[1], program=sys.argv[2])
broker.start()
if os.fork() == 0:
    print(broker.admin_address, flush=True)
    sys.stdin.read()
    os._exit(0)
os.kill(os.getpid(), signal.SIGKILL)
"""
    command = [sys.executable, "-c", program, str(tmp_path), os.environ["BROKER_PROGRAM"]]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as killed:
        assert killed.stdout is not None
        host, port = killed.stdout.readline().split(":")

        def is_refused() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex((host, int(port))) != 0

        until(is_refused)


def test_a_broker_that_cannot_start_is_explained(tmp_path: Path) -> None:
    assert "felix-broker was not found; install it" in run_pytest(tmp_path, TESTING, tmp_path).stdout
    with pytest.raises(felix.FinalError, match=r"(?s)has not started.*--unheard-of"):
        felix.testing.Broker(tmp_path, program=os.environ["BROKER_PROGRAM"], flags=["--unheard-of"]).start()


def test_the_stubs_match_the_native_module(tmp_path: Path) -> None:
    assert (files("felix") / "py.typed").is_file()
    subprocess.run([sys.executable, "-m", "mypy.stubtest", "felix._native"], cwd=tmp_path, check=True)
