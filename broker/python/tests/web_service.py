"""Runs a web service of the folder `examples`."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from real_broker import Broker, until

EXAMPLES = Path(__file__).parents[3] / "examples"


@contextmanager
def serving(module: str, broker: Broker, port: int = 0) -> Iterator[int]:
    """Yields the port of the service. Its log is `service.log` in the broker's folder."""
    log = broker.folder / "service.log"
    command = [sys.executable, "-m", "uvicorn", "--app-dir", str(EXAMPLES), "--port", str(port)]
    command += ["--timeout-graceful-shutdown", "1", f"{module}:app"]
    environment = os.environ | {"FELIX_ADDRESS": broker.address, "FELIX_CA": str(broker.ca_file)}

    def ports() -> list[str]:
        assert service.poll() is None, log.read_text()
        return re.findall(r"running on http://127.0.0.1:(\d+) ", log.read_text())

    with log.open("w") as output, subprocess.Popen(command, env=environment, stdout=output, stderr=output) as service:
        try:
            until(ports)
            yield int(ports()[0])
        finally:
            service.terminate()
