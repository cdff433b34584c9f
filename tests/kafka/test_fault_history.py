"""The check of test_faults.py finds each kind of broken promise."""

import pytest

from fault_history import History, Record


def log_of(*values: str) -> list[Record]:
    return [Record(0, offset, value) for offset, value in enumerate(values)]


def violations(acknowledged: list[Record], log: list[Record]) -> str:
    history = History(idempotent={"exact"})
    for record in acknowledged:
        history.acknowledge(record)
    return "\n".join(history.violations(log))


def test_a_producer_without_idempotence_may_repeat_and_reorder() -> None:
    log = log_of("exact 0", "plain 1", "plain 0", "plain 1", "exact 1")
    assert violations([log[0], *log[2:]], log) == ""


@pytest.mark.parametrize("producer", ["exact", "plain"])
def test_a_lost_record_is_found(producer: str) -> None:
    acknowledged = log_of(f"{producer} 0", f"{producer} 1")
    assert "not at their offset" in violations(acknowledged, acknowledged[:1])
    assert "not at their offset" in violations(acknowledged, log_of(f"{producer} 0", "plain 7"))


@pytest.mark.parametrize("numbers", [(0, 0), (0, 1, 0, 1), (1, 0), (0, 2)])
def test_a_doubled_swapped_or_skipped_record_is_found(numbers: tuple[int, ...]) -> None:
    log = log_of(*(f"exact {number}" for number in numbers))
    assert "repeated or out of order" in violations(log, log)


def test_a_group_has_to_read_exactly_the_log() -> None:
    history, log = History(idempotent=set()), log_of("plain 0", "plain 1")
    history.consume(log[1])
    assert not history.has_consumed(log)
    assert "that the log lacks" in history.violations(log[:1])[0]


@pytest.mark.parametrize(("told", "is_lost"), [(-1001, True), (4, True), (5, False), (8, False)])
def test_a_lost_commit_is_found(told: int, is_lost: bool) -> None:
    """A later offset may come from a commit whose response was lost."""
    history = History(idempotent=set())
    history.commit(0, 5)
    history.read_commits({0: told})
    assert bool(history.violations([])) == is_lost
