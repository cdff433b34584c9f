"""Three brokers of a real Kafka, which can be stopped and started like those of Felix."""

import random
import subprocess
from contextlib import ExitStack
from pathlib import Path
from string import Template

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from brokers import free_ports, wait_for
from processes import output_of, started
from real_kafka import CLUSTER_ID, Tools

QUICK_START = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx1G")


class KafkaCluster:
    """`cleanup` kills the brokers."""

    def __init__(self, tools: Tools, folder: Path, cleanup: ExitStack) -> None:
        self.numbers = range(1, 4)
        self.processes: dict[int, subprocess.Popen[str]] = {}
        self._tools = tools
        self._folder = folder
        self._cleanup = cleanup
        host = f"127.{random.randrange(128, 255)}.{random.randrange(256)}.1"
        free = [f"{host}:{port}" for port in free_ports(host, 2 * len(self.numbers))]
        self._addresses = {number: free.pop() for number in self.numbers}
        controllers = {number: free.pop() for number in self.numbers}
        voters = ",".join(f"{number}@{address}" for number, address in controllers.items())
        template = Template(Path(__file__).with_name("server.properties").read_text())
        for number in self.numbers:
            own = {"data": folder / str(number), "address": self._addresses[number], "controller": controllers[number]}
            settings = folder / f"{number}.properties"
            settings.write_text(template.substitute(own, number=number, voters=voters))
            output_of(
                tools.jvm(*QUICK_START, "kafka.tools.StorageTool", "format", "--cluster-id", CLUSTER_ID, "--config", settings)
            )
        for number in self.numbers:
            self.start(number)
        self.wait_until_serving()

    def bootstrap(self) -> str:
        return ",".join(self._addresses.values())

    def start(self, number: int) -> None:
        log = self._cleanup.enter_context((self._folder / f"{number}.log").open("a"))
        command = self._tools.jvm(*QUICK_START, "kafka.Kafka", self._folder / f"{number}.properties")
        self.processes[number] = self._cleanup.enter_context(started(command, log, log))

    def wait_until_serving(self) -> None:
        """Until each broker answers, and sees all replicas in sync."""

        def serves(address: str) -> bool:
            try:
                metadata = AdminClient({"bootstrap.servers": address, "log_level": 0}).list_topics(timeout=2)
            except KafkaException:
                return False
            partitions = [partition for topic in metadata.topics.values() for partition in topic.partitions.values()]
            return len(metadata.brokers) == len(self.numbers) and all(len(each.isrs) == len(each.replicas) for each in partitions)

        wait_for("Kafka's brokers to serve", lambda: all(map(serves, self._addresses.values())))
