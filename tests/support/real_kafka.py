"""Runs the programs of a real Kafka, with which tests and measurements compare Felix."""

from dataclasses import dataclass
from pathlib import Path

CLUSTER_ID = "ZmVsaXgtYmVzaWRlLWthZg"


@dataclass(frozen=True)
class Tools:
    """What the script `get-kafka` provides."""

    java: Path
    jars: Path

    def jvm(self, *arguments: str | Path) -> list[str | Path]:
        # A killed JVM would leave its file of performance counters behind.
        common = ["-XX:-UsePerfData", "-Djava.net.preferIPv4Stack=true", "-Dlog4j2.level=WARN"]
        return [self.java, *common, "-cp", f"{self.jars}/*", *arguments]

    def kafka_version(self) -> str:
        return next(self.jars.glob("kafka-clients-*.jar")).stem.removeprefix("kafka-clients-")
