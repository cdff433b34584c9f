"""Commands client/group.go or GroupClient.java. One process serves all runs, so that Java's client stays warm.

A command is a line, and its answer is a line with the `Counts` since `open`. A client ends at its first error.

    open ADDRESS TOPIC SHARDS PUBLISHERS CONSUMERS KEYS PAYLOAD IN_FLIGHT
                    forms a new group at the end of the topic
    rate RECORDS    of all publishers in a second. With -1, they stay IN_FLIGHT records ahead of the consumers
    rewind RECORDS  the consumers go back so far in each shard, but not beyond their start
    count           only answers
    close           fails unless all records were acknowledged and have arrived

A value has the time at which it was due, its publisher, its key, and its number among that publisher's records of that key. The
rest is noise, chosen by key and number. After a rewind, a key may go on at any number, and a loss there shows in the count.
"""

import json
import select
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from subprocess import PIPE, Popen

from counts import Counts
from processes import Command, RunError
from results import Shape
from wide_plan import IN_FLIGHT_BYTES

HIGHEST_RATE = -1
# Longer than the clients' own timeouts, which say more.
ANSWER_SECONDS = 90


class GroupClient:
    def __init__(self, command: Command, log: Path, shape: Shape, cleanup: ExitStack) -> None:
        self._command, self._log, self._shape = command, log, shape
        self._start()
        cleanup.callback(self._kill)

    @contextmanager
    def opened(self, address: str, topic: str, shards: int, in_flight_bytes: int = IN_FLIGHT_BYTES) -> Iterator[None]:
        """After an error, the next run gets a new process."""
        shape = self._shape
        clients = (shape.publishers, min(shape.consumers, shards))
        try:
            self.ask("open", address, topic, shards, *clients, shape.keys, shape.payload, in_flight_bytes // shape.payload)
            yield
            self.ask("close")
        except RunError:
            self._kill()
            self._start()
            raise

    def ask(self, *words: str | int) -> Counts:
        commands, answers = self._process.stdin, self._process.stdout
        assert commands
        assert answers
        with suppress(BrokenPipeError):
            print(*words, file=commands, flush=True)
        if not select.select([answers], [], [], ANSWER_SECONDS)[0]:
            raise RunError(f"the client did not answer `{words[0]}` within {ANSWER_SECONDS} s")
        if not (answer := answers.readline()):
            raise RunError(f"the client has ended: {' '.join(self._log.read_text().split())[-400:]}")
        return Counts(**json.loads(answer))

    def _start(self) -> None:
        guarded = ["setpriv", "--pdeathsig", "KILL", *self._command]
        with self._log.open("w") as log:
            self._process = Popen(guarded, stdin=PIPE, stdout=PIPE, stderr=log, text=True, start_new_session=True)

    def _kill(self) -> None:
        with suppress(BrokenPipeError), self._process:
            self._process.kill()
