"""Spring's retry topics, and the topics that its KafkaAdmin declares."""

import re
from collections import Counter
from pathlib import Path

import guide
from clients import run
from closed import Closed, closed_cluster
from programs import java, prefixed, program, write_properties
from topics import Record

# As in Payments.java.
ATTEMPTS = 25


def application_properties(felix: Closed, folder: Path) -> Path:
    settings = prefixed("spring.kafka.properties.", felix.java_settings("payments"))
    settings["spring.kafka.bootstrap-servers"] = settings.pop("spring.kafka.properties.bootstrap.servers")
    settings["spring.kafka.consumer.auto-offset-reset"] = "earliest"
    return write_properties(folder / "application.properties", settings)


def test_a_record_becomes_a_dead_letter_after_25_attempts(tmp_path: Path) -> None:
    """Each attempt adds three headers, so 25 attempts need more than the 64 of Felix's own protocol."""
    with closed_cluster(tmp_path, guide.rules("rights of Spring")) as felix:
        felix.topics.create("payments", 1)
        felix.topics.write("payments", [Record(b"1", b"poison"), Record(b"2", b"good")])
        file = application_properties(felix, tmp_path)
        with program(java("spring", "spring.Payments", f"--spring.config.location={file}"), tmp_path / "spring.log") as spring:
            spring.wait_for("the dead letter", lambda: "dead letter: poison" in spring.printed())
        assert Counter(re.findall(r"handled: (\w+)", spring.printed())) == {"poison": ATTEMPTS, "good": 1}
        [letter] = felix.topics.read("payments-dlt")
    attempts = [int.from_bytes(value, "big") for name, value in letter.headers if name == "retry_topic-attempts"]
    assert (letter.key, letter.value, attempts) == (b"1", b"poison", list(range(2, ATTEMPTS + 2)))
    print(f"\nSpring: {ATTEMPTS} attempts, and then one dead letter with {len(letter.headers)} headers")


def test_kafka_admin_adds_partitions(tmp_path: Path) -> None:
    with closed_cluster(tmp_path, guide.rules("rights of Spring")) as felix:
        flags = [f"--spring.config.location={application_properties(felix, tmp_path)}", "--spring.kafka.admin.fail-fast=true"]
        # The last start is a rollback of the application.
        for declared, expected in ((1, 1), (6, 6), (1, 6)):
            run(java("spring", "spring.Topic", *flags, f"--partitions={declared}"))
            felix.topics.wait_for_partitions("payments", expected)
            felix.topics.write("payments", [Record(b"key", b"paid", partition=expected - 1)])
        assert [record.partition for record in felix.topics.read("payments")] == [0, 5, 5]
    print("\nSpring: KafkaAdmin has raised 1 partition to 6, and the former application still starts")
