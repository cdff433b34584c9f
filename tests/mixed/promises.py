"""The promises that a run can find broken."""

from enum import Enum


class Promise(Enum):
    RECORDS = "an acknowledged record is there once and in order, or is told as a gap"
    KEY_ORDER = "subscriptions and ordered groups get the records of each key in order, also when the stream grows"
    STUCK_KEYS = "with keys_at_once, a key that always fails holds up no other key of its shard"
    GROWTH = "a live stream gets more shards"
    REFUSALS = "a record that was refused is not stored"
    GAPS = "the retention or a deletion explains each gap"
    DELETIONS = "deleted records stay deleted, and leave the disks"
    TABLES = "a reader of a compacted stream gets the table of the full history, or a gap"
    IDS = "each id is stored once"
    JOBS_COME = "each job comes"
    JOBS_WAIT = "no job comes early"
    KAFKA = "a Kafka consumer that has missed nothing is never out of range"
    TRANSACTIONS = "a transaction's records and offsets are committed together or not at all"
    BACKUPS = "a restore has what its backup covers and the retention keeps, and its groups skip nothing"
    COMPRESSION = "a stream with a codec stores compressed batches"
    CLIENTS = "no client has to give up"
    SERVICE = "a small stream is served unless a fault hits its own brokers"
    WIDE_STREAMS = "a subscriber gets all shards of a quorum stream while two brokers work"
    LINKS = "no record fails on a link that is only slow"
    MOVES = "a client with the transport auto moves to TCP and back"
    BROKERS = "no broker crashes"
    RECOVERY = "everything recovers by itself when the faults have ended"
    MEMORY = "a broker needs no more memory than the manual plans"
    DISK = "a broker needs no more disk than the manual plans"


class BrokenPromiseError(Exception):
    def __init__(self, promise: Promise, evidence: str) -> None:
        super().__init__(f"{promise.value}: {evidence}")
        self.promise = promise
