"""A Kafka consumer of one partition that decodes no record, so that it leaves the processor to the brokers."""

import socket
import struct

from processes import RunError

FETCH, LIST_OFFSETS = 1, 2
EARLIEST, LATEST = -2, -1
OUT_OF_RANGE = 1
# The default of Kafka's clients for one partition.
FETCH_BYTES = 1 << 20
# A batch's offset and length, and the offset of its last record within it.
BATCH_HEAD = struct.Struct(">qi11xi")


class Consumer:
    def __init__(self, address: str, topic: str) -> None:
        host, port = address.split(":")
        self._socket = socket.create_connection((host, int(port)))
        # The list of topics up to the fields of its only partition. Responses begin their list alike.
        self._partition = struct.pack(">ih", 1, len(topic)) + topic.encode() + struct.pack(">ii", 1, 0)
        self._buffer = memoryview(bytearray(8 * FETCH_BYTES))

    def close(self) -> None:
        self._socket.close()

    def offsets(self) -> range:
        return range(self._list_offset(EARLIEST), self._list_offset(LATEST))

    def send_fetch(self, offset: int) -> None:
        limits = struct.pack(">iiiib", -1, 500, 1, FETCH_BYTES, 0)
        self._send(FETCH, 4, limits + self._partition + struct.pack(">qi", offset, FETCH_BYTES))

    def fetch(self, offset: int) -> int | None:
        """Returns the next offset, or None if retention has removed this one."""
        self.send_fetch(offset)
        partition = self._receive()[4 + len(self._partition) :]
        (error,) = struct.unpack_from(">h", partition)
        if error == OUT_OF_RANGE:
            return None
        if error:
            raise RunError(f"Fetch has failed with error {error}")
        batches = partition[struct.calcsize(">hqqii") :]
        while batches:
            first, length, last = BATCH_HEAD.unpack_from(batches)
            offset, batches = first + last + 1, batches[12 + length :]
        return offset

    def _list_offset(self, which: int) -> int:
        self._send(LIST_OFFSETS, 1, struct.pack(">i", -1) + self._partition + struct.pack(">q", which))
        error, _time, offset = struct.unpack_from(">hqq", self._receive(), len(self._partition))
        if error:
            raise RunError(f"ListOffsets has failed with error {error}")
        return int(offset)

    def _send(self, key: int, version: int, body: bytes) -> None:
        request = struct.pack(">hhih", key, version, 0, -1) + body
        self._socket.sendall(struct.pack(">i", len(request)) + request)

    def _receive(self) -> memoryview:
        """The body of a response, which the next one overwrites."""
        (length,) = struct.unpack(">i", self._read(4))
        return self._read(length)[4:]

    def _read(self, length: int) -> memoryview:
        if self._socket.recv_into(self._buffer, length, socket.MSG_WAITALL) < length:
            raise RunError("the broker has closed a consumer's connection")
        return self._buffer[:length]
