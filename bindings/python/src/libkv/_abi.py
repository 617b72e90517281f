"""The structs and functions of kv.h, for ctypes.

Each struct begins with its size, so the module works with every later library of the same soname.
"""

import os
from ctypes import (
    CDLL,
    CFUNCTYPE,
    POINTER,
    Structure,
    c_char_p,
    c_int,
    c_int64,
    c_size_t,
    c_uint8,
    c_uint16,
    c_uint32,
    c_uint64,
    c_void_p,
    py_object,
    sizeof,
    string_at,
)
from typing import Any

CALLBACKS_IN_STEP = 1 << 2  # kv_options.flags
OVERWRITE = 1 << 0  # kv_op.flags
ENTRY_SIBLINGS = 1 << 0  # kv_entry.flags
GET, PUT, DELETE = 1, 2, 3  # kv_request.call


class Slice(Structure):
    """kv_slice. A struct that it is assigned to keeps the bytes alive."""

    _fields_ = [("data", c_char_p), ("len", c_size_t)]


class Bytes(Structure):
    """kv_slice, with bytes of the library."""

    _fields_ = [("data", c_void_p), ("len", c_size_t)]

    def copy(self) -> bytes:
        """Returns a copy of the bytes."""
        return string_at(self.data, self.len) if self.len else b""


class Value(Structure):
    """kv_value."""

    _fields_ = [("bytes", Bytes), ("expires_ms", c_int64), ("reserved", c_uint64)]


class Sized(Structure):
    """The beginning of each struct that may grow."""

    _fields_: list[tuple[str, Any]] = [("size", c_uint32), ("flags", c_uint32)]

    def __init__(self, **fields: object) -> None:
        super().__init__(size=sizeof(self), **fields)
        for name, value in fields.items():  # ctypes cuts numbers off without a word
            if isinstance(value, int) and getattr(self, name) != value:
                raise OverflowError(f"{name} is out of range: {value}")


class Op(Sized):
    """kv_op."""

    _fields_ = [
        ("durability", c_uint8),
        ("condition", c_uint8),
        ("r", c_uint8),
        ("w", c_uint8),
        ("timeout_ms", c_uint32),
        ("ttl_ms", c_uint64),
        ("context", Slice),
        ("snapshot", c_void_p),
    ]


class Result(Sized):
    """kv_result."""

    _fields_ = [
        ("count", c_uint32),
        ("durability", c_uint8),
        ("acks", c_uint8),
        ("primaries", c_uint8),
        ("fallbacks", c_uint8),
        ("values", POINTER(Value)),
        ("context", Bytes),
        ("held", c_void_p),
    ]


class Policy(Sized):
    """kv_policy."""

    _fields_ = [
        ("ttl_ms", c_uint64),
        ("n", c_uint8),
        ("r", c_uint8),
        ("w", c_uint8),
        ("mode", c_uint8),
        ("conflict", c_uint8),
        ("reserved", c_uint8 * 3),
    ]


class Options(Sized):
    """kv_options."""

    _fields_ = [
        ("memory", c_size_t),
        ("durability", c_uint8),
        ("workers", c_uint8),
        ("layout", c_uint8),
        ("mode", c_uint8),
        ("start", c_uint8),
        ("reserved", c_uint8 * 3),
        ("compression", c_int),
        ("policy", POINTER(Policy)),
        ("allocator", c_void_p),
        ("log", c_void_p),
        ("merge", c_void_p),
        ("user", c_void_p),
        ("disk", c_uint64),
        ("write_rate", c_uint64),
        ("listen", c_char_p),
        ("advertise", c_char_p),
        ("seeds", POINTER(c_char_p)),
        ("seed_count", c_size_t),
        ("zone", c_char_p),
        ("weight", c_uint16),
        ("transport", c_void_p),
        ("tls", c_void_p),
        ("cluster_key", Slice),
        ("timeout_ms", c_uint32),
        ("reserved2", c_uint32),
        ("log_limit", c_uint64),
        ("transfer_rate", c_uint64),
        ("cluster_key_file", c_char_p),
        ("checkpoint_dir", c_char_p),
    ]


class Range(Sized):
    """kv_range."""

    _fields_ = [("start", Slice), ("stop", Slice), ("prefix", Slice), ("snapshot", c_void_p)]


class Entry(Sized):
    """kv_entry."""

    _fields_ = [("key", Bytes), ("value", Value)]


class Request(Sized):
    """kv_request."""

    _fields_ = [("call", c_uint8), ("key", Slice), ("value", Slice), ("op", POINTER(Op))]


class CompactReport(Sized):
    """kv_compact_report."""

    _fields_ = [("bytes_read", c_uint64), ("bytes_written", c_uint64), ("bytes_left", c_uint64)]


Done = CFUNCTYPE(None, c_void_p, c_uint64, c_int, POINTER(Result))
Progress = CFUNCTYPE(c_int, py_object, POINTER(CompactReport))


def slice_of(data: bytes) -> Slice:
    """Returns a slice that borrows the bytes."""
    if not isinstance(data, bytes):  # ctypes would take a number for an address
        raise TypeError(f"expected bytes, not {type(data).__name__}")
    return Slice(data, len(data))


def string_of(text: "str | os.PathLike[str] | None") -> bytes | None:
    """Returns a path, address or name as a C string."""
    encoded = None if text is None else os.fsencode(text)
    if encoded is not None and b"\0" in encoded:
        raise ValueError(f"embedded null character in {text!r}")
    return encoded


def _load() -> CDLL:
    try:
        library = CDLL("libkv.so.0")
    except OSError as error:
        raise ImportError(f"{error}: install libkv, then run ldconfig") from error
    handle, out = c_void_p, POINTER(c_void_p)
    op, result = POINTER(Op), POINTER(Result)
    data = (c_char_p, c_size_t)
    for name, returns, *takes in (
        ("strerror", c_char_p, c_int),
        ("error_detail", c_char_p),
        ("open", c_int, c_char_p, POINTER(Options), out),
        ("close", c_int, handle),
        ("space", c_int, handle, c_char_p, POINTER(Policy), out),
        ("get", c_int, handle, *data, op, result),
        ("put", c_int, handle, *data, *data, op, result),
        ("delete", c_int, handle, *data, op, result),
        ("result_free", None, result),
        ("iter_open", c_int, handle, POINTER(Range), out),
        ("iter_next", c_int, handle, POINTER(Entry)),
        ("iter_prev", c_int, handle, POINTER(Entry)),
        ("iter_close", None, handle),
        ("batch_new", c_int, handle, out),
        ("batch_put", c_int, handle, *data, *data, op),
        ("batch_delete", c_int, handle, *data),
        ("batch_commit", c_int, handle, op, result),
        ("batch_free", None, handle),
        ("sync", c_int, handle),
        ("flush", c_int, handle),
        ("compact", c_int, handle, POINTER(Range), Progress, py_object, POINTER(CompactReport)),
        ("checkpoint", c_int, handle, c_char_p),
        ("submit", c_int, handle, POINTER(Request), Done, c_void_p, POINTER(c_uint64)),
        ("cancel", c_int, handle, c_uint64),
        ("step", c_int, handle, c_uint64),
        ("pollfd", c_int, handle),
    ):
        function = getattr(library, f"kv_{name}")
        function.restype, function.argtypes = returns, takes
    return library


lib = _load()
