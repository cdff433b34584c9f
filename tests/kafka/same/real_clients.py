"""Plays client_scenarios.py on Kafka and on Felix. What the programs see must differ exactly as client_differences.py says."""

import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import client_scenarios as scenarios
import share_client_scenarios as share_scenarios
import share_workers
import transactors
from client_differences import DIFFERENCES
from client_scene import RUST, Scene

Scenario = Callable[[Scene], None]

PRODUCERS = (*transactors.PRODUCERS, RUST)
# After a refused record, kafka-python takes a new epoch in the background. What its next calls return depends on timing.
LATE_SENDERS = tuple(client for client in PRODUCERS if client != "kafka-python")
CLIENTS: dict[Scenario, tuple[str, ...]] = {
    scenarios.timeout_before_send: LATE_SENDERS,
    scenarios.timeout_before_commit: PRODUCERS,
    scenarios.timeout_before_last_record: ("java-4", "kafka-python"),
    scenarios.patterns: ("java", "librdkafka", "franz-go", RUST),
    scenarios.transactions: PRODUCERS,
    scenarios.fencing_before_send: LATE_SENDERS,
    scenarios.fencing_before_commit: PRODUCERS,
    scenarios.assigned_partitions: ("librdkafka",),
    share_scenarios.share_outcomes: (*share_workers.CLIENTS, "spring"),
    share_scenarios.share_aborted_job: ("librdkafka",),
}
# Most of them only wait, for a heartbeat or for the default timeout of a transaction.
SCENES_AT_ONCE = 16


def compare(kafka: str, felix: str, folder: Path, manual: Path, only: str = "") -> list[bool]:
    """Returns for each scenario and client whether it has ended as expected. `only` is a pattern for "SCENARIO-CLIENT"."""
    pages = [*manual.glob("*.md"), manual / "../internals/kafka.md"]
    words = " ".join(" ".join(page.read_text() for page in pages).split())
    plays = {f"{scenario.__name__}-{client}": (scenario, client) for scenario, clients in CLIENTS.items() for client in clients}
    assert plays.keys() >= DIFFERENCES.keys(), "a difference names an unknown scenario or client"
    with ThreadPoolExecutor(SCENES_AT_ONCE) as threads:
        results = {
            name: [threads.submit(play, scenario, Scene(client, name, address, folder)) for address in (kafka, felix)]
            for name, (scenario, client) in plays.items()
            if re.search(only, name)
        }
        assert results, f"no scenario matches '{only}'"
        return [judge(name, on_kafka.result(), on_felix.result(), words) for name, (on_kafka, on_felix) in results.items()]


def play(scenario: Scenario, scene: Scene) -> Scene:
    scene.log.touch()
    try:
        scene.create(scene.name)
        scenario(scene)
    except Exception as error:
        scene.failure = f"{error!r}. The end of the client's log:\n{scene.log.read_text()[-1000:]}"
    return scene


def judge(name: str, kafka: Scene, felix: Scene, manual: str) -> bool:
    """A difference that has gone is a problem too, so that list and manual stay true."""
    problems = [f"on {side}: {scene.failure}" for side, scene in (("Kafka", kafka), ("Felix", felix)) if scene.failure]
    expected = {difference.step: difference for difference in DIFFERENCES.get(name, [])}
    for step in dict.fromkeys([*kafka.seen, *felix.seen, *expected]):
        on_kafka, on_felix = kafka.seen.get(step), felix.seen.get(step)
        seen = f"{step}: {on_kafka!r} with Kafka, and {on_felix!r} with Felix"
        if (difference := expected.get(step)) is None:
            if on_kafka != on_felix:
                problems.append(seen)
        elif not (re.fullmatch(difference.kafka, on_kafka or "") and re.fullmatch(difference.felix, on_felix or "")):
            problems.append(f"{seen}, and not {difference.kafka!r} and {difference.felix!r}")
        elif difference.manual not in manual:
            problems.append(f"{step}: the manual does not say {difference.manual!r}")
    if problems:
        print(f"{name} FAILED:", *problems, sep="\n  ", flush=True)
    else:
        verdict = f"differs as expected in {', '.join(expected)}" if expected else "is the same"
        print(f"{name} {verdict}: {'; '.join(felix.seen.values())}", flush=True)
    return not problems
