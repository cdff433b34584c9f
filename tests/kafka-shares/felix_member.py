"""A member of Felix's own, with the output of ../kafka/share_workers.py. Its command line is NAME ADDRESSES CA STREAM."""

import os
import signal
import sys
import time

import felix

name, addresses, ca, stream = sys.argv[1:]


def show(*words: object) -> None:
    os.write(sys.stdout.fileno(), f"{name} {' '.join(map(str, words))}\n".encode())


def fail(gap: felix.Gap) -> None:
    """A restore tells each group of the records that may have come after the backup."""
    if "IS_RESTORED" not in os.environ:
        sys.exit(f"{name}: {gap}")


accepted = set()
with felix.Client(addresses, ca_file=ca) as client, client.member(stream, group=stream, start="earliest", on_gap=fail) as member:
    signal.signal(signal.SIGTERM, lambda *_: member.stop())
    for job in member:
        record = job.record
        kind = record.value.decode().partition("-")[0]
        fails = kind == "failing" or (kind == "flaky" and job.attempt == 1)
        outcome = "reject" if kind == "invalid" else "release" if fails else "accept"
        show(outcome, record.shard, record.offset, job.attempt, time.time_ns() // 1_000_000, record.value.decode())
        if outcome == "reject":
            job.reject("it is invalid")
        elif fails:
            job.nack()
        else:
            job.ack()
            accepted.add((record.shard, record.offset))
# Closing has waited until the acks were stored.
for shard, offset in accepted:
    show("confirmed", shard, offset)
