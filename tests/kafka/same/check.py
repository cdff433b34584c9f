"""Starts Kafka and Felix, and runs scenarios, real clients and franz-go's tests. dev/check/kafka-same starts it."""

import argparse
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from string import Template
from tempfile import TemporaryDirectory

import franz_go
import real_clients
from brokers import running, wait_for
from processes import RunError, output_of, started
from real_kafka import CLUSTER_ID, Tools

HERE = Path(__file__).parent
HOST, PORT = "127.0.0.1", 9092


@contextmanager
def running_kafka(tools: Tools, folder: Path) -> Iterator[str]:
    """Returns its address."""
    address, settings, log = f"{HOST}:{PORT}", folder / "server.properties", folder / "kafka.log"
    template = Template((HERE / "server.properties").read_text())
    settings.write_text(template.substitute(data=folder / "kafka", address=address, controller=f"{HOST}:{PORT + 1}"))
    quick = "-XX:TieredStopAtLevel=1"
    output_of(tools.jvm(quick, "kafka.tools.StorageTool", "format", "--cluster-id", CLUSTER_ID, "--config", settings))
    with log.open("w") as out, started(tools.jvm(quick, "-Xmx1G", "kafka.Kafka", settings), out, out) as kafka:

        def listens() -> bool:
            if kafka.poll() is not None:
                raise RunError(f"Kafka has ended: {log.read_text()[-2000:]}")
            with socket.socket() as probe:
                return probe.connect_ex((HOST, PORT)) == 0

        wait_for("Kafka", listens)
        yield address


def main() -> int:
    parser = argparse.ArgumentParser()
    for name in ("java", "jars", "built", "broker", "manual"):
        parser.add_argument(f"--{name}", type=Path, required=True)
    parser.add_argument("--clients", metavar="PATTERN")
    options = parser.parse_args()
    tools = Tools(options.java, options.jars)
    flags = ["--kafka-plaintext", "--kafka-manage-topics", "--kafka-auto-create-topics"]
    passed = []
    with TemporaryDirectory(prefix="felix-kafka-") as name, running_kafka(tools, Path(name)) as kafka:
        for count in (1, 3) if options.clients is None else ():
            print(f"Felix with {count} broker(s):", flush=True)
            with running(options.broker, Path(name) / f"felix-{count}", count, flags) as felix:
                # The scenarios compare offsets, of which a quorum shard takes some for itself.
                if count == 1:
                    scenarios = [
                        str(options.built / "same"),
                        f"-kafka={kafka}",
                        f"-felix={felix.address(1)}",
                        f"-manual={options.manual}",
                    ]
                    passed.append(subprocess.run(scenarios, check=False).returncode == 0)
                passed += franz_go.run_tests(options.built / "kgo.test", felix.bootstrap(), count)
        print("Real clients:", flush=True)
        with running(options.broker, Path(name) / "felix-clients", 1, flags) as felix:
            passed += real_clients.compare(kafka, felix.address(1), Path(name), options.manual, options.clients or "")
    print(f"{passed.count(True)} passed, {passed.count(False)} failed")
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
