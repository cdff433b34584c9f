"""Kafka Streams with counts, windows, sessions and a join, while the brokers are killed in turn.

Its default is to process at least once. So a count may be too high after a fault, but never too low. The join shows each single
input, and so a repeated one cannot hide a lost one there.
"""

import itertools
import re
import time
from collections import Counter
from contextlib import AbstractContextManager
from pathlib import Path

import guide
from closed import Closed, closed_cluster
from programs import Program, java, program, write_properties
from topics import Record, Topics

PARTITIONS = 3
USERS = [f"user-{number}" for number in range(20)]
CLICKS_PER_BURST = 500
MIN_KILLS = 6
# Streams deletes what it has processed every 30 s, so a few rounds must be enough to see it.
MAX_KILLS = 45
AGGREGATES = ("clicks.counts", "clicks.windows", "clicks.sessions")

# As in Clicks.java.
WINDOW_MILLIS = 60_000
SESSION_GAP_MILLIS = 300_000


class Input:
    """Writes clicks and views, and knows what the application has to make of them."""

    def __init__(self, topics: Topics) -> None:
        self._topics, self._producer = topics, topics.producer()
        self._time = int(time.time() - 12 * 3600) * 1000
        # The user and the time of each click. Its id is its index.
        self.clicks: list[tuple[str, int]] = []

    def burst(self, count: int = CLICKS_PER_BURST) -> range:
        """Returns the ids of the new clicks. They go on with each user's session."""
        ids = range(len(self.clicks), len(self.clicks) + count)
        for number in ids:
            self._time += 100
            self.clicks.append((USERS[number % len(USERS)], self._time))
        records = (Record(str(number).encode(), self.clicks[number][0].encode(), self.clicks[number][1]) for number in ids)
        self._topics.write("clicks.in", records, self._producer)
        return ids

    def view(self, ids: range) -> None:
        records = (Record(self.clicks[number][0].encode(), str(number).encode(), self.clicks[number][1]) for number in ids)
        self._topics.write("clicks.views", records, self._producer)

    def end_sessions(self) -> None:
        self._time += SESSION_GAP_MILLIS + 1

    def expected(self) -> dict[str, Counter[str]]:
        """The count of each key in each of the aggregates."""
        starts = ((user, at - at % WINDOW_MILLIS) for user, at in self.clicks)
        sessions: dict[str, list[list[int]]] = {user: [] for user in USERS}
        for user, at in self.clicks:
            if not sessions[user] or at - sessions[user][-1][-1] > SESSION_GAP_MILLIS:
                sessions[user].append([])
            sessions[user][-1].append(at)
        return {
            "clicks.counts": Counter(user for user, _ in self.clicks),
            "clicks.windows": Counter(f"{user} {start} {start + WINDOW_MILLIS}" for user, start in starts),
            "clicks.sessions": Counter(
                {f"{user} {times[0]} {times[-1]}": len(times) for user in USERS for times in sessions[user]}
            ),
        }


def application(felix: Closed, folder: Path, name: str) -> AbstractContextManager[Program]:
    """Each name has a folder of its own for the state."""
    settings = write_properties(folder / "client.properties", felix.java_settings("clicks", felix.token))
    return program(java("streams", "streams.Clicks", settings, folder / name), folder / f"{name}.log")


def wait_for_join(streams: Program, topics: Topics, given: Input, ids: range) -> None:
    expected = {str(number): given.clicks[number][0] for number in ids}
    streams.wait_for(f"the join of the clicks {ids}", lambda: expected.items() <= topics.table("clicks.joined").items())


def wait_for_aggregates(streams: Program, topics: Topics, given: Input) -> dict[str, int]:
    """Returns by how much the counts of each aggregate are too high."""
    excess = {}
    for topic, expected in given.expected().items():

        def counts(topic: str = topic, expected: Counter[str] = expected) -> Counter[str] | None:
            found = Counter({key: int(count) for key, count in topics.table(topic).items()})
            return found if found.keys() == expected.keys() and found >= expected else None

        excess[topic] = streams.wait_for(f"all clicks in {topic}", counts).total() - expected.total()
    return excess


def repartition_topics(topics: Topics) -> list[str]:
    return sorted(name for name in topics.names() if name.endswith("-repartition"))


def kill_in_turn(felix: Closed, streams: Program, given: Input) -> int:
    """Goes on until Streams has deleted records between the kills, and each broker was killed after that. Returns the kills."""
    brokers, kills_after_deletion = felix.brokers, 0
    for kills, number in enumerate(itertools.islice(itertools.cycle(brokers.numbers), MAX_KILLS), 1):
        firsts = first_offsets(felix.topics)
        given.end_sessions()
        before = given.burst()
        given.view(before)
        brokers.kill(number)
        after = given.burst()
        given.view(after)
        wait_for_join(streams, felix.topics, given, range(before.start, after.stop))
        brokers.start(number)
        brokers.wait_until_serving()
        assert all(now >= first for now, first in zip(first_offsets(felix.topics), firsts, strict=True)), (
            "deleted records are back"
        )
        # A quorum stream begins with a few offsets that have no record.
        kills_after_deletion += min(firsts) > 20
        if kills >= MIN_KILLS and kills_after_deletion >= len(brokers.numbers):
            return kills
    raise AssertionError("Streams deletes nothing in its repartition topics")


def first_offsets(topics: Topics) -> list[int]:
    return [first for topic in repartition_topics(topics) for first, _ in topics.bounds(topic)]


def test_streams_loses_nothing_and_restores_its_state(tmp_path: Path) -> None:
    with closed_cluster(tmp_path, guide.rules("rights of Kafka Streams")) as felix:
        topics, given = felix.topics, Input(felix.topics)
        for topic in ("clicks.in", "clicks.views", "clicks.joined", *AGGREGATES):
            topics.create(topic, PARTITIONS)

        with application(felix, tmp_path, "first") as streams:
            # Their views come only after the restore, so their join needs the restored state.
            unviewed = given.burst()
            viewed = given.burst()
            given.view(viewed)
            wait_for_join(streams, topics, given, viewed)
            kills = kill_in_turn(felix, streams, given)
            repartitions = repartition_topics(topics)
            assert repartitions
            streams.wait_for("empty repartition topics", lambda: not any(map(topics.read, repartitions)))
            passed = sum(end for topic in repartitions for _, end in topics.bounds(topic))
            wait_for_aggregates(streams, topics, given)
            streams.stop()
        excess = {topic: sum(map(int, topics.table(topic).values())) - len(given.clicks) for topic in AGGREGATES}

        with application(felix, tmp_path, "second") as streams:
            given.view(unviewed)
            given.view(given.burst(len(USERS)))
            wait_for_join(streams, topics, given, range(len(given.clicks)))
            assert wait_for_aggregates(streams, topics, given) == excess, "the restored state differs"
            restored: Counter[str] = Counter()
            for records, store in re.findall(r"restored (\d+) records of (\S+)", streams.printed()):
                restored[store] += int(records)
        # The three aggregates, and both sides of the join.
        assert len(+restored) == 5
    print(
        f"\nKafka Streams: {len(given.clicks)} clicks and {kills} kills, 0 lost, at most {max(excess.values())} counted twice; "
        f"{restored.total()} records restored; {len(repartitions)} repartition topics keep 0 records of {passed} offsets"
    )
