"""Spring's retry topics add three headers at each attempt, so 25 attempts need more than the 64 of Felix's own protocol."""

import re
from collections import Counter
from pathlib import Path

import guide
from closed import closed_cluster
from programs import java, prefixed, program, write_properties
from topics import Record

# As in Payments.java.
ATTEMPTS = 25


def test_a_record_becomes_a_dead_letter_after_25_attempts(tmp_path: Path) -> None:
    with closed_cluster(tmp_path, guide.rules("rights of Spring")) as felix:
        felix.topics.create("payments", 1)
        felix.topics.write("payments", [Record(b"1", b"poison"), Record(b"2", b"good")])
        settings = prefixed("spring.kafka.properties.", felix.java_settings("payments"))
        settings["spring.kafka.bootstrap-servers"] = settings.pop("spring.kafka.properties.bootstrap.servers")
        settings["spring.kafka.consumer.auto-offset-reset"] = "earliest"
        file = write_properties(tmp_path / "application.properties", settings)
        with program(java("spring", "spring.Payments", f"--spring.config.location={file}"), tmp_path / "spring.log") as spring:
            spring.wait_for("the dead letter", lambda: "dead letter: poison" in spring.printed())
        assert Counter(re.findall(r"handled: (\w+)", spring.printed())) == {"poison": ATTEMPTS, "good": 1}
        [letter] = felix.topics.read("payments-dlt")
    attempts = [int.from_bytes(value, "big") for name, value in letter.headers if name == "retry_topic-attempts"]
    assert (letter.key, letter.value, attempts) == (b"1", b"poison", list(range(2, ATTEMPTS + 2)))
    print(f"\nSpring: {ATTEMPTS} attempts, and then one dead letter with {len(letter.headers)} headers")
