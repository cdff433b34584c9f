"""The light loads beside the main one. Each reads back what it has written, and raises an error if that differs."""

import random
import select
import subprocess
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition

from admin_relay import listing_only
from brokers import DEADLINE_SECONDS, Brokers
from clients import felix, felix_program, librdkafka_settings
from pods import MIB, total
from processes import Command, RunError
from scene import Scene

SHARDS = 3
SHORT_RETENTION = {"bytes": MIB, "ageSeconds": 60}
# Long enough for a reader that has to wait for its group.
RETENTION = {"bytes": MIB, "ageSeconds": 300}
VALUE_BYTES = 1000
STORE = "store"


def compaction(scene: Scene) -> None:
    """Overwrites and deletes keys. Some are written only once, so they have to survive each compaction."""
    brokers = scene.brokers
    stream = scene.new_stream({"compaction": {}, "retention": SHORT_RETENTION})
    chance = random.Random(0)
    keys = [f"key-{index}" for index in range(500)]
    table: dict[str, str] = {}
    for number in scene.rounds(5):
        chosen = keys if number == 0 else chance.sample(keys[100:], 200)
        lines = {key: f"{key}={number:0{VALUE_BYTES}}" for key in chosen}
        publish(brokers, stream, lines.values(), "--key-delimiter==")
        table |= lines
        publish(brokers, stream, chosen[-10:], "--delete")
        for key in chosen[-10:]:
            del table[key]
        expect("the table", felix(brokers, "table", stream, "--key-delimiter==").splitlines(), table.values())
    if not any(total(brokers, number, "felix_compaction_rounds_total") for number in brokers.numbers):
        raise RunError("no broker has compacted anything")


def transactions(scene: Scene) -> None:
    """One producer aborts and commits in turns, and one consumer must get exactly what was committed."""
    stream = scene.new_stream({"shards": SHARDS, "retention": RETENTION})
    settings = librdkafka_settings(scene.brokers)
    producer = Producer(settings | {"transactional.id": stream})
    producer.init_transactions(DEADLINE_SECONDS)
    with closing(Consumer(settings | {"group.id": stream, "isolation.level": "read_committed"})) as consumer:
        consumer.assign([TopicPartition(stream, shard, OFFSET_BEGINNING) for shard in range(SHARDS)])
        for number in scene.rounds(1):
            producer.begin_transaction()
            produce(producer, stream, values("aborted", number))
            producer.abort_transaction(DEADLINE_SECONDS)
            committed = values("committed", number)
            producer.begin_transaction()
            produce(producer, stream, committed)
            producer.commit_transaction(DEADLINE_SECONDS)
            expect("the consumer", consume(consumer, len(committed)), committed)


def backups(scene: Scene) -> None:
    """At the end, a restore must have each record in its order."""
    brokers = scene.brokers
    stream = scene.new_stream({})
    store = brokers.folder / STORE / stream
    store.mkdir(parents=True)
    published = []
    with listing_only(brokers, stream) as relay:
        for number in scene.rounds(30):
            new = values("kept", number)
            publish(brokers, stream, new)
            published += new
            felix(brokers, "backup", store.as_uri(), f"--admin-api={relay}")
    felix(brokers, "backup", "verify", store.as_uri())
    felix(brokers, "restore", store.as_uri(), stream, "--as=restored")
    restored = felix(brokers, "tail", "restored", "--exit", "--quiet").splitlines()
    expect("the restored stream", restored, published)
    if restored != published:
        raise RunError("the restored stream has another order")


def visitors(scene: Scene) -> None:
    """Each round has new clients of both protocols. The readers go on where those of the last round have left."""
    brokers = scene.brokers
    stream = scene.new_stream({"shards": SHARDS, "retention": RETENTION})
    settings = librdkafka_settings(brokers)
    group = {"group.id": stream, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    for number in scene.rounds(3):
        address = brokers.address(brokers.numbers[number % len(brokers.numbers)], "quic")
        way = (f"--address={address}", f"--transport={('udp', 'tcp')[number % 2]}")
        of_felix, of_kafka = values("felix", number), values("kafka", number)
        publish(brokers, stream, of_felix, *way)
        with closing(Producer(settings | {"enable.idempotence": True})) as producer:
            produce(producer, stream, of_kafka)
        both = of_felix + of_kafka
        for reader in ("--name=archive", "--group=workers"):
            read = felix(brokers, "tail", stream, reader, "--from=earliest", f"--count={len(both)}", "--quiet", *way)
            expect(f"tail {reader}", read.splitlines(), both)
        with closing(Consumer(settings | group)) as consumer:
            consumer.subscribe([stream])
            expect("Kafka's group", consume(consumer, len(both)), both)
            consumer.commit(asynchronous=False)
        with client(brokers, "tail", stream, "--last=1", "--quiet", *way) as vanishing:
            read_output(vanishing, VALUE_BYTES)


def residents(scene: Scene) -> None:
    """A publisher and a subscriber of Felix's protocol stay for the whole run, which those of the main load do not."""
    stream = scene.new_stream({"retention": SHORT_RETENTION})
    with (
        client(scene.brokers, "publish", stream) as publisher,
        client(scene.brokers, "tail", stream, "--from=earliest", "--quiet") as subscriber,
    ):
        assert publisher.stdin
        for number in scene.rounds(1):
            sent = values("resident", number)
            text = "".join(f"{value}\n" for value in sent).encode()
            publisher.stdin.write(text)
            expect("the subscriber", read_output(subscriber, len(text)).splitlines(), sent)


ALL = (compaction, transactions, backups, visitors, residents)


@contextmanager
def client(brokers: Brokers, *arguments: str) -> Iterator["subprocess.Popen[bytes]"]:
    """It is killed at the end, so it does not close its connections."""
    command: Command = ["setpriv", "--pdeathsig", "KILL", felix_program("felix"), *arguments]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, env=brokers.cli_variables()
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def read_output(process: "subprocess.Popen[bytes]", size: int) -> str:
    assert process.stdout
    output = b""
    while len(output) < size:
        if not (select.select([process.stdout], [], [], DEADLINE_SECONDS)[0] and (more := process.stdout.read(size))):
            raise RunError(f"a subscriber has printed only {len(output)} of {size} bytes")
        output += more
    return output.decode()


def values(kind: str, number: int) -> list[str]:
    return [f"{kind}-{number}-{index}".ljust(VALUE_BYTES, ".") for index in range(4 * SHARDS)]


def publish(brokers: Brokers, stream: str, lines: Iterable[str], *flags: str) -> None:
    felix(brokers, "publish", stream, "--json", *flags, given="".join(f"{line}\n" for line in lines))


def produce(producer: Producer, stream: str, records: Sequence[str]) -> None:
    outcomes: list[object] = []
    for index, value in enumerate(records):
        producer.produce(stream, value, partition=index % SHARDS, on_delivery=lambda error, _: outcomes.append(error))
    producer.flush(DEADLINE_SECONDS)
    if outcomes != [None] * len(records):
        raise RunError(f"{outcomes.count(None)} of {len(records)} records were acknowledged: {set(map(str, outcomes))}")


def consume(consumer: Consumer, count: int) -> list[str]:
    messages = consumer.consume(count, DEADLINE_SECONDS)
    for message in messages:
        if error := message.error():
            raise KafkaException(error)
    return [(message.value() or b"").decode() for message in messages]


def expect(reader: str, read: Iterable[str], written: Iterable[str]) -> None:
    got, wanted = Counter(read), Counter(written)
    if got != wanted:
        lost, extra = ([value[:24] for value in each.elements()] for each in (wanted - got, got - wanted))
        raise RunError(f"{reader} lacks {len(lost)} records {lost[:3]}, and has {len(extra)} too many {extra[:3]}")
