"""What programs do with real clients. Each client has its default settings, and chooses the versions of its requests."""

import re
from contextlib import closing

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from brokers import DEADLINE_SECONDS, wait_for
from client_scene import Scene
from processes import started

SUFFIXES = ("eu", "EU", "eu-1", "eu.1", "eu_2")
# Each pattern of RE2 with the suffixes that it matches. The last one is invalid.
PATTERNS = {
    r"eu.[0-9]": ("eu-1", "eu.1", "eu_2"),
    r"[\w-.]+": SUFFIXES,
    r"[\w-_]+": ("eu", "EU", "eu-1", "eu_2"),
    r"\pL+": ("eu", "EU"),
    r"\Qeu.\E[[:digit:]]": ("eu.1",),
    r"(?=eu).*": (),
}


def begin(scene: Scene, value: int, send: str = "send") -> list[str]:
    """The calls that open a transaction with a record and an offset. franz-go has no call for an offset that it has not read."""
    calls = ["begin", f"{send} {value}"]
    return calls if scene.client == "franz-go" else [*calls, f"offset {value}"]


def transactions(scene: Scene) -> None:
    with scene.producer() as producer:
        producer.do(*begin(scene, 1), "commit")
        scene.attempt("abort", producer, *begin(scene, 2), "abort")
        scene.see_results("after the abort")
        scene.attempt("commit", producer, *begin(scene, 3), "commit")
        scene.see_results()


def fencing_before_send(scene: Scene) -> None:
    fence(scene, "send 3")


def fencing_before_commit(scene: Scene) -> None:
    fence(scene, "commit")


def fence(scene: Scene, late_call: str) -> None:
    with scene.producer() as former:
        former.do(*begin(scene, 1))
        with scene.producer() as successor:
            successor.do(*begin(scene, 2))
            scene.attempt("late call", former, late_call)
            scene.attempt("abort", former, "abort")
            assert former.attempt(*begin(scene, 4), "commit"), "the former producer goes on"
            scene.attempt("the successor commits", successor, "commit")
    scene.see_results()


def timeout_before_send(scene: Scene) -> None:
    outlast_timeout(scene, "send 2")


def timeout_before_commit(scene: Scene) -> None:
    outlast_timeout(scene, "commit")


def timeout_before_last_record(scene: Scene) -> None:
    """The program leaves it to the commit to wait for that record."""
    with scene.producer() as producer:
        producer.do(*begin(scene, 1))
        scene.see_results("after the timeout")
        scene.attempt("commit", producer, "queue 2", "commit")
        scene.see_results()


def outlast_timeout(scene: Scene, late_call: str) -> None:
    with scene.producer() as producer:
        producer.do(*begin(scene, 1))
        scene.see_results("after the timeout")
        scene.attempt("late call", producer, late_call)
        scene.attempt("abort", producer, "abort")
        # This program relies on the commit alone to learn whether its record is stored.
        scene.attempt("next transaction", producer, *begin(scene, 3, "queue"), "commit")
        scene.see_results()


def assigned_partitions(scene: Scene) -> None:
    """With the consumer protocol, librdkafka sends a member id although it has joined no group."""
    producer = Producer(scene.settings | {"transactional.id": scene.name})
    producer.init_transactions(DEADLINE_SECONDS)
    steps = {"a new group": "consumer", "the classic protocol": "classic", "a group with offsets": "consumer"}
    for offset, (step, protocol) in enumerate(steps.items(), start=1):
        own = {"group.id": scene.name, "group.protocol": protocol, "enable.auto.commit": False}
        with closing(Consumer(scene.settings | own)) as consumer:
            consumer.assign([TopicPartition(scene.name, 0, 0)])
            producer.begin_transaction()
            producer.produce(scene.name, str(offset))
            try:
                offsets = [TopicPartition(scene.name, 0, offset)]
                producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), DEADLINE_SECONDS)
                producer.commit_transaction(DEADLINE_SECONDS)
                scene.see(step, "ok")
            except KafkaException as error:
                scene.see(step, error.args[0].name())
                producer.abort_transaction(DEADLINE_SECONDS)
    scene.see_results()


def patterns(scene: Scene) -> None:
    for suffix in SUFFIXES:
        scene.create(f"{scene.name}-{suffix}")
    for number, (pattern, suffixes) in enumerate(PATTERNS.items()):
        scene.see(pattern, subscribe(scene, f"{scene.name}-{number}", pattern, set(suffixes)))


def subscribe(scene: Scene, group: str, pattern: str, expected: set[str]) -> str:
    """Returns the suffixes of the member's topics once it has read the expected ones, or that the pattern is refused."""
    command = [*scene.member_program(), "member", scene.address, group, "consumer", "", f"^{scene.name}-{pattern}$", ""]
    with scene.log.open("w") as out, started(command, out, out) as member:

        def outcome() -> str | None:
            has_ended = member.poll() is not None
            text = scene.log.read_text()
            if re.search("invalid.?regular.?expression|regular expression is not valid", text, re.IGNORECASE):
                return "refused"
            if re.search("error parsing regexp|_INVALID_ARG", text):
                return "refused by the client"
            assert not has_ended, "the member has ended"
            assigned, read = (set(re.findall(rf"member {event} {scene.name}-(\S+) ", text)) for event in ("assigned", "read"))
            return " ".join(sorted(assigned)) if read and read >= expected else None

        return wait_for(f"the topics of {pattern}", outcome)
