"""The checksums, fields and batches of the Felix protocol, for the decoder in felix_wire.py."""

import re
from typing import Any

from felix_codecs import CODECS

Values = dict[str, Any]

RESERVED_NAMES = {".", "..", "_others", "__consumer_offsets", "__transaction_state", "__kafka_groups", "__kafka_groups_durable"}


class Refused(Exception):
    """The bytes are not what the page describes; the text says where."""


# --- sums ---------------------------------------------------------------------------------------------------------------


def _crc_table() -> list[int]:
    table = []
    for byte in range(256):
        for _ in range(8):
            byte = byte >> 1 ^ (0x82F63B78 if byte & 1 else 0)
        table.append(byte)
    return table


_CRC = _crc_table()


def crc32c(data: bytes | memoryview, before: int = 0) -> int:
    """CRC-32C of `data`, continued from the sum of what came before."""
    register = before ^ 0xFFFFFFFF
    for byte in data:
        register = register >> 8 ^ _CRC[(register ^ byte) & 0xFF]
    return register ^ 0xFFFFFFFF


_P1, _P2, _P3, _P4, _P5 = (
    0x9E3779B185EBCA87,
    0xC2B2AE3D27D4EB4F,
    0x165667B19E3779F9,
    0x85EBCA77C2B2AE63,
    0x27D4EB2F165667C5,
)
_64 = (1 << 64) - 1


def _turn(number: int, bits: int) -> int:
    return (number << bits | number >> 64 - bits) & _64


def _round(lane: int, word: int) -> int:
    return _turn(lane + word * _P2 & _64, 31) * _P1 & _64


def xxh64(data: bytes, seed: int) -> int:
    """XXH64, as its specification has it."""

    def words(at: int) -> int:
        return int.from_bytes(data[at : at + 8], "little")

    at = 0
    if len(data) >= 32:
        lanes = [seed + _P1 + _P2 & _64, seed + _P2 & _64, seed & _64, seed - _P1 & _64]
        while at + 32 <= len(data):
            for lane in range(4):
                lanes[lane] = _round(lanes[lane], words(at + 8 * lane))
            at += 32
        hashed = sum(_turn(lane, bits) for lane, bits in zip(lanes, (1, 7, 12, 18), strict=True)) & _64
        for lane in lanes:
            hashed = (hashed ^ _round(0, lane)) * _P1 + _P4 & _64
    else:
        hashed = seed + _P5 & _64
    hashed = hashed + len(data) & _64
    while at + 8 <= len(data):
        hashed = _turn(hashed ^ _round(0, words(at)), 27) * _P1 + _P4 & _64
        at += 8
    if at + 4 <= len(data):
        word = int.from_bytes(data[at : at + 4], "little")
        hashed = _turn(hashed ^ word * _P1 & _64, 23) * _P2 + _P3 & _64
        at += 4
    for byte in data[at:]:
        hashed = _turn(hashed ^ byte * _P5 & _64, 11) * _P1 & _64
    hashed = (hashed ^ hashed >> 33) * _P2 & _64
    hashed = (hashed ^ hashed >> 29) * _P3 & _64
    return hashed ^ hashed >> 32


def hash_of_key(key: bytes) -> int:
    """The hash that places a key."""
    return xxh64(key, int.from_bytes(b"felix-k1", "big"))


# --- fields -------------------------------------------------------------------------------------------------------------


class Fields:
    """Takes fields from the front of some bytes."""

    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def raw(self, length: int) -> bytes:
        if length > len(self.data) - self.at:
            raise Refused(f"the bytes end inside the field at {self.at}")
        self.at += length
        return self.data[self.at - length : self.at]

    def number(self, length: int) -> int:
        return int.from_bytes(self.raw(length), "little")

    def u8(self) -> int:
        return self.number(1)

    def u16(self) -> int:
        return self.number(2)

    def u32(self) -> int:
        return self.number(4)

    def u64(self) -> int:
        return self.number(8)

    def id(self) -> str:
        return f"{self.number(16):032x}"

    def varint(self) -> int:
        number = 0
        for group in range(10):
            byte = self.u8()
            number |= (byte & 0x7F) << 7 * group
            if byte < 0x80:
                break
        else:
            raise Refused("a varint has more than ten bytes")
        if number > _64:
            raise Refused("a varint has more than 64 bits")
        return number

    def zigzag(self) -> int:
        number = self.varint()
        return number >> 1 ^ -(number & 1)

    def utf8(self, length: int) -> str:
        try:
            return self.raw(length).decode("utf-8")
        except UnicodeDecodeError as error:
            raise Refused(f"not UTF-8: {error}") from error

    def text(self) -> str:
        length = self.u16()
        if length > 1024:
            raise Refused("a text is too long")
        return self.utf8(length)

    def stream_name(self) -> str:
        name = self.text()
        if not re.fullmatch(r"[A-Za-z0-9._-]{1,253}", name) or name in RESERVED_NAMES or name.startswith("__felix_"):
            raise Refused(f"{name!r} is not a stream name")
        return name

    def rest(self) -> bytes:
        return self.raw(len(self.data) - self.at)

    def is_at_end(self) -> bool:
        return self.at == len(self.data)


# --- the batch ----------------------------------------------------------------------------------------------------------

FIRST_OF_BATCH = b"FLXB"
HEADER = 140
MAX_FRAME = 16 << 20
MAX_BATCH = MAX_FRAME - (128 << 10)


def batch(data: bytes, stamped: bool) -> Values:
    """A batch with its records. Without a stamp as a broker receives it, with one as a subscriber does."""
    if not HEADER <= len(data) <= MAX_BATCH:
        raise Refused("a batch is too short or too long")
    header = Fields(data[:HEADER])
    values, count = _producers_part(header, len(data) - HEADER)
    payload_sum = header.u32()
    if payload_sum != crc32c(data[HEADER:], crc32c(data[:68], 0x666C7870)):
        raise Refused("the payload checksum does not match")
    if stamped:
        values["stamp"] = _stamp(header)
        if header.u32() != crc32c(data[:136], 0x666C7868):
            raise Refused("the header checksum does not match")
    else:
        values["stamp"] = None
        if any(header.rest()):
            raise Refused("the leader's part is not zero")
        if values["control"] or not values["dense"]:
            raise Refused("a producer's batch is dense and not control")
    if values["codec"]:
        values["records"] = _compressed_records(data[HEADER:], values, count)
    else:
        values["records"] = _records(Fields(data[HEADER:]), values, count)
    if "id" in values and not stamped:
        name, hexadecimal = next(iter(values["records"][0]["headers"]), ("", ""))
        if count != 1 or name != "felix.id":
            raise Refused("a batch announces an id and has none")
        bounded(len(hexadecimal) // 2, 1, 255, "the length of an id")
    return values


def _producers_part(header: Fields, stored: int) -> tuple[Values, int]:
    if header.raw(4) != FIRST_OF_BATCH or header.u8() != 1 or header.u8() != 0:
        raise Refused("not a batch of version 1")
    attributes = header.u16()
    if attributes & 0xFF00:
        raise Refused("attributes that must be understood and are not")
    count = header.u32()
    values: Values = {
        "codec": attributes & 7,
        "control": bool(attributes & 8),
        "dense": bool(attributes & 16),
        "last offset delta": header.u32(),
    }
    values |= nonzero("id", attributes >> 5 & 1)
    if values["codec"] not in (0, *CODECS):
        raise Refused("the codec is not defined for clients")
    if header.u32() != stored:
        raise Refused("the length of the records is not what the header says")
    values["uncompressed length"] = header.u32()
    values["first timestamp"] = header.u64()
    values["highest timestamp"] = header.u64()
    values["producer id"] = header.id()
    values["sequence"] = header.u64()
    values["producer epoch"] = header.u32()
    offsets = values["last offset delta"] + 1
    if not 1 <= count <= 65536 or count > offsets or (values["dense"] and count != offsets):
        raise Refused("the number of records does not agree with the offsets")
    if not values["codec"] and values["uncompressed length"] != stored:
        raise Refused("the lengths differ without a codec")
    return values, count


def _stamp(header: Fields) -> Values:
    stamp = {
        "incarnation": header.id(),
        "term": header.u64(),
        "previous term": header.u64(),
        "base offset": header.u64(),
        "append time": header.u64(),
        "synced": header.u64(),
        "shard": header.u32(),
    }
    if header.u16() != HEADER:
        raise Refused("the batch has no stamp")
    return stamp | nonzero("id window", header.u16())


def _compressed_records(payload: bytes, values: Values, count: int) -> list[Values]:
    if values["control"] or not values["dense"] or "id" in values:
        raise Refused("a compressed batch is dense, not control, and has no id")
    length = bounded(values["uncompressed length"], len(payload) + 1, MAX_BATCH - HEADER, "the length without compression")
    plain = CODECS[values["codec"]](payload, length)
    if plain is None or len(plain) != length:
        raise Refused("the records do not unpack to the length that the header says")
    records = _records(Fields(plain), values, count)
    if any(name == "felix.deliver-at" for record in records for name, _ in record["headers"]):
        raise Refused("a compressed batch has a scheduled record")
    return records


def _records(fields: Fields, values: Values, count: int) -> list[Values]:
    records, delta = [], -1
    for _ in range(count):
        if values["dense"]:
            delta += 1
        else:
            previous, delta = delta, fields.varint()
            if not previous < delta <= values["last offset delta"]:
                raise Refused("an offset does not rise or lies beyond the batch")
        records.append(_record(fields, delta, values))
    if not fields.is_at_end():
        raise Refused("something follows the last record")
    return records


def _record(fields: Fields, delta: int, values: Values) -> Values:
    timestamp = values["first timestamp"] + fields.zigzag()
    if not 0 <= timestamp <= values["highest timestamp"]:
        raise Refused("a timestamp is out of bounds")
    head = fields.varint()
    has_key, has_headers, deletes, length = head & 1, head & 2, head & 4, head >> 3
    if deletes and (not has_key or length):
        raise Refused("a record without a value has no key, or has a length")
    key, headers = None, []
    if has_key:
        key = fields.raw(bounded(fields.varint(), 0, 65535, "the length of a key")).hex()
    if has_headers:
        for _ in range(bounded(fields.varint(), 1, 64, "the number of headers")):
            name = fields.utf8(bounded(fields.varint(), 1, 255, "the length of a header's name"))
            headers.append([name, fields.raw(fields.varint()).hex()])
    return {
        "offset delta": delta,
        "timestamp": timestamp,
        "key": key,
        "headers": headers,
        "value": None if deletes else fields.raw(length).hex(),
    }


def nonzero(name: str, number: int) -> Values:
    """A field that came after the first release, whose files do not have it."""
    return {name: number} if number else {}


def bounded(number: int, lowest: int, highest: int, what: str) -> int:
    if not lowest <= number <= highest:
        raise Refused(f"{what} is {number}")
    return number
