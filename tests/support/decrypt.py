"""Decrypts a store without libkv, to check that its files follow their specification.

    decrypt.py KVCTL

It follows only lib/engine/crypt/crypt_format.h and the formats that this names, with the package
cryptography as its cipher. kvctl writes the store, converts it, and changes its key.
"""

import random
import struct
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from itertools import accumulate
from pathlib import Path

from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from xxhash import xxh3_64_intdigest
from zstandard import ZstdDecompressor

LOG, MANIFEST, TABLE = 1, 2, 3
PUT = 2
COLUMNS = 2
PAGE = 4096

Entries = Iterator[tuple[bytes, bytes]]


def unbox(key: bytes, associated: bytes, box: bytes) -> bytes:
    """Returns the plaintext of a box. Raises InvalidTag if it is not authentic."""
    return AESGCM(key).decrypt(box[-12:], box[:-12], associated)


def checked(data: bytes) -> bytes:
    """Returns the data before its checksum."""
    assert xxh3_64_intdigest(data[:-8]) == int.from_bytes(data[-8:], "little")
    return data[:-8]


def varint(data: bytes, at: int) -> tuple[int, int]:
    """Returns a number, and the offset after it."""
    end = next(i for i in range(at, len(data)) if data[i] < 128) + 1
    return sum((byte & 127) << 7 * i for i, byte in enumerate(data[at:end])), end


def column_entries(data: bytes) -> Entries:
    """Yields the keys and values of a data block in columns."""
    count, _, *lengths = struct.unpack_from("<7H", data)
    starts = accumulate([14, *lengths, count])
    shared_at, rest_len_at, value_len_at, _, rest_at, _, value_at = starts
    key = b""
    for _ in range(count):
        shared, shared_at = varint(data, shared_at)
        rest_len, rest_len_at = varint(data, rest_len_at)
        value_len, value_len_at = varint(data, value_len_at)
        rest = data[rest_at:rest_at + rest_len]
        if rest_len <= 4 and shared + rest_len == len(key):
            rest = bytes((a + b) % 256 for a, b in zip(rest, key[shared:]))
        key = key[:shared] + rest
        yield key, data[value_at:value_at + value_len]
        rest_at, value_at = rest_at + rest_len, value_at + value_len
    assert value_at == len(data)


def block_entries(table: bytes, offset: int, length: int) -> Entries:
    """Yields the keys and values of a data or index block."""
    payload = table[offset:offset + length - 16]
    compression = table[offset + length - 16]
    if compression:
        payload = ZstdDecompressor().stream_reader(payload, read_across_frames=True).read(-1)
    if compression == COLUMNS:
        yield from column_entries(payload)
        return
    count = struct.unpack_from("<I", payload)[0]
    starts = [struct.unpack_from("<I", payload, 8 + 8 * i)[0] for i in range(count)]
    for start, end in zip(starts, [*starts[1:], len(payload)]):
        key_len, at = varint(payload, start)
        yield payload[at + 8:at + 8 + key_len], payload[at + 8 + key_len:end]


class Store:
    """The keyring of a closed store."""

    def __init__(self, directory: Path, key: bytes) -> None:
        current = checked((directory / "CURRENT").read_bytes())
        version, self.id, self.manifest, self.keyring = struct.unpack("<4xI16sQ8x860s", current)
        salt, check, box = struct.unpack("32s16s804s", checked(self.keyring))
        derived = HKDF(SHA256(), 48, salt, b"libkv keyring 2").derive(key)
        assert version == 2 and derived[32:] == check
        secrets = unbox(derived[:32], self.id, box)
        self.plain_below = struct.unpack_from("<Q", secrets)[0]
        self.secrets = [entry for entry in struct.iter_unpack("<Q8x32s", secrets[8:]) if entry[0]]

    def decrypt(self, box: bytes, number: int, *rest: int) -> bytes:
        """Returns the plaintext of a box in a file. rest: offset, kind, count and link."""
        secret = [secret for first, secret in self.secrets if first <= number][-1]
        return unbox(secret, self.id + struct.pack("<QQIIQ", number, *rest), box)

    def records(self, path: Path) -> Iterator[tuple[int, bytes]]:
        """Yields the count and the payload of each record of a journal, up to its watermark."""
        data = path.read_bytes()
        version, kind, store, number = struct.unpack("<4xII4x16sQ8x", checked(data[:56]))
        assert (version, store, data[64:924]) == (2, self.id, self.keyring)
        end = max(struct.unpack_from("<QQ", data, slot) for slot in (1024, 2048))[1]
        at, link = PAGE, 0
        while at < end:
            length, count = struct.unpack_from("<II", data, at)
            if length >> 31:  # a mark
                at += 16
                continue
            box = data[at + 16:at + 16 + length]
            yield count, self.decrypt(box, number, at, kind, count, link)
            if kind == MANIFEST:
                link = int.from_bytes(box[-28:-20], "little")
            at += 16 + (length + 7) // 8 * 8

    def log(self, path: Path) -> Entries:
        """Yields the puts of a log."""
        for count, payload in self.records(path):
            at = 8
            for _ in range(count):
                assert payload[at] == PUT
                key_len, at = varint(payload, at + 1)
                value_len, at = varint(payload, at)
                yield payload[at:at + key_len], payload[at + key_len:at + key_len + value_len]
                at += key_len + value_len
            assert at == len(payload)

    def table(self, path: Path) -> Entries:
        """Yields the entries of a table."""
        data, number = path.read_bytes(), int(path.stem)
        if number >= self.plain_below:
            pages = {at: data[at:at + PAGE] for at in range(0, len(data), PAGE)}
            assert all(page.endswith(b"kvep") for page in pages.values())
            parts = [self.decrypt(page[:-4], number, at, TABLE, 0, 0) for at, page in pages.items()]
            data = b"".join(parts)
        for _, handle in block_entries(data, *struct.unpack("<QQ48x", data[-64:])):
            offset, at = varint(handle, 0)
            yield from block_entries(data, offset, varint(handle, at)[0])


def own_keys(entries: Entries) -> dict[bytes, bytes]:
    """Returns the entries that main() has written, without the prefix of their keyspace."""
    return {key[key.index(b"key-"):]: value for key, value in entries if b"key-" in key}


def main(kvctl: Path, top: Path) -> None:
    """Writes a store, and compares what it decrypts with what it has written."""
    rng = random.Random(1)

    def run(line: str, script: bytes = b"") -> None:
        command = [str(kvctl), *line.split(), "--dir", "db"]
        subprocess.check_output(command, input=script, cwd=top, env={"KVCTL_STORE_KEY_FILE": ""})

    def put(prefix: bytes, options: str, end: int = 25) -> dict[bytes, bytes]:
        new = {b"key-%b%d" % (prefix, i): rng.randbytes(i**3).hex().encode() for i in range(1, end)}
        run(f"shell {options}", b"".join(b"put %b %b\n" % entry for entry in new.items()))
        return new

    for name, length in ("old", 16), ("new", 256):
        (top / name).write_bytes(b"\0" + rng.randbytes(length - 1))
    in_tables = put(b"a", "")
    run("compact")
    in_tables |= put(b"b", "")
    run("encrypt --store-key-file old --no-compact")
    db = top / "db"
    store = Store(db, (top / "old").read_bytes())
    assert store.plain_below > 0  # the next sessions rewrite the plain tables
    assert own_keys(e for path in db.glob("*.sst") for e in store.table(path)) == in_tables
    in_tables |= put(b"c", "--store-key-file old")
    run("encrypt --store-key-file new --old-store-key-file old --no-compact")
    # Closing a store flushes a large log.
    in_logs = put(b"d", "--store-key-file new", 9) | put(b"e", "--store-key-file new", 9)

    store = Store(db, (top / "new").read_bytes())
    assert len(store.secrets) == 2
    assert own_keys(e for path in db.glob("*.sst") for e in store.table(path)) == in_tables
    assert own_keys(e for path in db.glob("*.log") for e in store.log(path)) == in_logs
    run("compact --store-key-file new")
    put(b"f", "--store-key-file new")  # adds edits to the new manifest, which are linked
    run("compact --store-key-file new")
    store = Store(db, (top / "new").read_bytes())
    assert len(list(store.records(next(db.glob(f"MANIFEST-*{store.manifest}"))))) > 1
    print(f"decrypted {len(in_tables)} entries of tables, {len(in_logs)} of logs, and a manifest")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        main(Path(sys.argv[1]).resolve(), Path(temporary))
