"""The two codecs of a batch, for felix_batch.py. LZ4 is decoded here, and zstd by the system's libzstd."""

import ctypes
import ctypes.util
import functools


def zstd(payload: bytes, length: int) -> bytes | None:
    """What one zstd frame unpacks to, if that is at most `length` bytes."""
    if len(payload) < 6 or payload[:4] != bytes.fromhex("28b52ffd"):
        return None
    is_single_segment = payload[4] & 0x20
    exponent, mantissa = divmod(payload[5], 8)
    if not is_single_segment and (8 + mantissa) << (7 + exponent) > 16 << 20:
        return None
    library = _libzstd()
    if library.ZSTD_findFrameCompressedSize(payload, ctypes.c_size_t(len(payload))) != len(payload):
        return None
    out = ctypes.create_string_buffer(length)
    # An error is a number near the largest size_t.
    written: int = library.ZSTD_decompress(out, ctypes.c_size_t(length), payload, ctypes.c_size_t(len(payload)))
    return out.raw[:written] if written <= length else None


@functools.cache
def _libzstd() -> ctypes.CDLL:
    name = ctypes.util.find_library("zstd")
    if name is None:
        raise OSError("libzstd is missing: install it (libzstd1 in Debian)")
    library = ctypes.CDLL(name)
    library.ZSTD_findFrameCompressedSize.restype = ctypes.c_size_t
    library.ZSTD_decompress.restype = ctypes.c_size_t
    return library


def lz4(payload: bytes, length: int) -> bytes | None:
    """What one LZ4 block unpacks to, if that is at most `length` bytes."""
    out = bytearray()
    at = 0
    try:
        while True:
            token = payload[at]
            literals, at = _lz4_length(payload, at + 1, token >> 4)
            out += payload[at : at + literals]
            at += literals
            if at >= len(payload):
                return bytes(out) if at == len(payload) and len(out) <= length else None
            distance = payload[at] | payload[at + 1] << 8
            extra, at = _lz4_length(payload, at + 2, token & 15)
            if not 0 < distance <= len(out) or len(out) + 4 + extra > length:
                return None
            for _ in range(4 + extra):
                out.append(out[-distance])
    except IndexError:
        return None


def _lz4_length(payload: bytes, at: int, length: int) -> tuple[int, int]:
    """A length that begins with four bits of a token and may go on at `at`, and where it ends."""
    goes_on = length == 15
    while goes_on:
        length += payload[at]
        goes_on = payload[at] == 255
        at += 1
    return length, at


CODECS = {1: zstd, 2: lz4}
