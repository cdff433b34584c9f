"""Opens the pages of the web console for Kafka that Quarkus has, in Chromium."""

import os
import shutil
from contextlib import closing
from pathlib import Path

from confluent_kafka import Consumer

import guide
from clients import run
from closed import closed_cluster
from programs import JVM_FLAGS, prefixed, program, write_properties
from topics import Record

CONSOLE = Path(__file__).with_name("console")
PICTURES = guide.ROOT / "out/kafka-console"


def test_the_console_shows_brokers_topics_records_and_groups(tmp_path: Path) -> None:
    project, resources = tmp_path / "console", tmp_path / "console/src/main/resources"
    resources.mkdir(parents=True)
    shutil.copy(CONSOLE / "pom.xml", project)
    kept = os.environ["TOOLS_CONSOLE"]
    maven = ["env", f"MAVEN_OPTS={' '.join(JVM_FLAGS)}", f"{kept}/maven/bin/mvn", "--batch-mode", f"--file={project}/pom.xml"]
    maven += ["--offline", f"-Dmaven.repo.local={kept}/repository", "-Ddebug=false", "-Dquarkus.analytics.disabled"]
    with closed_cluster(tmp_path, guide.rules("rights of a console")) as felix:
        felix.topics.create("orders", 3)
        felix.topics.write("orders", [Record(f"order-{n}".encode(), f"paid-{n}".encode()) for n in range(12)])
        assert felix.topics.consume("billing", "orders")
        felix.topics.write("orders", [Record(f"order-{n}".encode(), f"paid-{n}".encode()) for n in range(12, 17)])
        write_properties(resources / "application.properties", prefixed("kafka.", felix.java_settings("console")))
        member = Consumer({**felix.topics.settings, "group.id": "billing", "enable.auto.commit": False})
        with closing(member), program([*maven, "quarkus:dev"], tmp_path / "console.log") as console:
            member.subscribe(["orders"])
            console.wait_for("the group's member", lambda: member.poll(0.1))
            console.wait_for("the console", lambda: "Listening on" in console.printed())
            pages = run(["node", CONSOLE / "look.js", felix.brokers.host, PICTURES]).split()
        assert len(felix.topics.partitions("made-in-the-console")) == 1
    print(f"\nThe console of Quarkus: the pages {', '.join(pages)} show what they should, and are in {PICTURES}")
