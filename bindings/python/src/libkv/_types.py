"""The types of arguments, and the numbers of kv.h that several modules need."""

import os
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, TypeAlias

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

    Buffer: TypeAlias = ReadableBuffer
else:
    Buffer = bytes | bytearray | memoryview  # or any other object with the buffer protocol

PathName: TypeAlias = str | bytes | os.PathLike[str] | os.PathLike[bytes]
Bounds: TypeAlias = tuple[bytes, bytes, bytes]  # prefix, start, stop
Fields: TypeAlias = Mapping[str, object]  # of a struct of kv.h
Merge: TypeAlias = Callable[[bytes, tuple[bytes, ...]], Buffer]

GET, PUT, DELETE, ADD, TOUCH = 1, 2, 3, 4, 10  # kv_request.call


def c_string(text: PathName) -> bytes:
    """Returns a path, address or name as the bytes of a C string."""
    encoded = os.fsencode(text)
    if b"\0" in encoded:
        raise ValueError(f"embedded null character in {text!r}")
    return encoded


def c_string_or_none(text: PathName | None) -> bytes | None:
    """Like c_string(), and None stays None."""
    return None if text is None else c_string(text)
