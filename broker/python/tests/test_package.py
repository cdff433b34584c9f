"""The manual's programs run, and the wheel's types are those of its module."""

import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from importlib.resources import files
from pathlib import Path

import felix
import pytest

from real_broker import Broker, until

PAGE = Path(__file__).parents[3] / "docs/src/python.md"
README = Path(__file__).parents[3] / "README.md"
PROGRAMS = re.findall(r"```python\n(.*?)```", PAGE.read_text(encoding="utf-8"), re.DOTALL)


def test_the_programs_of_the_manual_run(broker: Broker, client: felix.Client) -> None:
    first, publishing, *reading, _, _, with_asyncio = PROGRAMS
    assert broker.run(first.replace("localhost:5000", broker.address)) == "0 b'table-4' b'two beers' {'waiter': b'7'}\n"
    assert broker.run("client = connect()\n" + publishing) == "10000\n"
    assert broker.run(with_asyncio.replace("localhost:5000", broker.address)) == "b'one tea'\n"
    broker.put_stream("payments", {"class": "durable"})
    for value in ("order 0", "order 1"):
        client.publisher("payments").publish(value)

    def handle(record: felix.Record) -> None:
        if record.value == b"order 1":
            raise EOFError

    assert reading
    for program in reading:
        with pytest.raises(EOFError):
            exec(program, {"client": client, "handle": handle})


def test_the_requester_of_the_manual_gets_the_reply_of_its_responder(broker: Broker) -> None:
    *_, responding, requesting, _ = PROGRAMS
    broker.put_stream("prices", {})
    with ThreadPoolExecutor() as pool, broker.client() as shop:
        names = {"client": shop, "price_of": {b"beer": "3.50"}.get}
        pool.submit(exec, responding, names)
        until(lambda: "responder" in names)
        assert broker.run("client = connect()\n" + requesting) == "b'3.50'\n"


def test_the_program_of_the_readme_runs(broker: Broker) -> None:
    (program,) = re.findall(r"```python\n(.*?)```", README.read_text(encoding="utf-8"), re.DOTALL)
    assert broker.run(program.replace("localhost:5000", broker.address)) == "b'one coffee'\n"


def test_the_stubs_match_the_native_module(tmp_path: Path) -> None:
    assert (files("felix") / "py.typed").is_file()
    subprocess.run([sys.executable, "-m", "mypy.stubtest", "felix._native"], cwd=tmp_path, check=True)
