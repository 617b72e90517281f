"""The blocking calls, with the real library."""

import os
import socket
import tempfile
import threading
import unittest
from pathlib import Path
from typing import Any

import libkv
from libkv import Condition, Options, Policy, Store


class StoreTest(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.top = Path(directory.name)
        self.store = Store(self.top / "store")
        self.addCleanup(self.store.close)

    def test_any_bytes_are_stored(self) -> None:
        values = {b"\0a\0": b"\0b\0", b"empty": b"", b"large": bytes(range(256)) * 1000}
        for key, value in values.items():
            self.store.put(key, value, ttl=3600)
        self.store.put(b"deleted", b"x")
        self.store.delete(b"deleted")
        self.store.checkpoint(self.top / "copy")
        with Store(self.top / "copy", Options(read_only=True, log_limit=1 << 20)) as copy:
            self.assertEqual(dict(copy.items()), values)
            self.assertEqual([copy.get(key) for key in values], list(values.values()))
            self.assertIsNone(copy.get(b"deleted"))
            self.assertRaisesRegex(libkv.Error, "READ_ONLY|read-only", copy.put, b"k", b"v")

    def test_store_is_encrypted_and_gets_another_key(self) -> None:
        path, old, new = self.top / "store", b"\0secret!" * 2, bytearray(b"secret" * 6)
        self.store.put(b"k", b"confidential")
        self.store.flush()
        self.store.close()
        self.assertRaises(libkv.InvalidError, Store, path, Options(store_key=b""))
        self.assertRaises(libkv.StoreKeyError, Store, path, Options(store_key=old))
        Store(path, Options(store_key=old, encrypt_existing=True)).close()
        both = Options(store_key=new, old_store_key=old)
        self.assertNotIn("secret", repr(both))
        with Store(path, both) as store:
            store.compact()
            self.assertEqual(store.stats()["old_secret_bytes"], 0)
            self.assertEqual(store.stats()["encrypted"], 1)
        self.assertFalse([file for file in path.iterdir() if b"confidential" in file.read_bytes()])
        for wrong in None, old:
            self.assertRaises(libkv.StoreKeyError, Store, path, Options(store_key=wrong))
        with Store(path, Options(store_key=new)) as store:
            self.assertEqual(store.get(b"k"), b"confidential")

    def test_new_store_creates_its_key_file(self) -> None:
        path, old, new = self.top / "encrypted", self.top / "old.key", self.top / "new.key"
        self.assertRaises(libkv.InvalidError, Store, path, Options(store_key_file=""))
        with Store(path, Options(store_key_file=old)) as store:
            store.put(b"k", b"confidential")
        Store(path, Options(store_key=old.read_bytes())).close()
        both = Options(store_key_file=str(new), old_store_key_file=old)
        self.assertRaisesRegex(libkv.StoreKeyError, "only for a new store", Store, path, both)
        new.write_bytes(b"secret" * 6)
        Store(path, both).close()
        self.assertRaises(libkv.StoreKeyError, Store, path, Options(store_key_file=old))
        with Store(path, Options(store_key_file=new)) as store:
            self.assertEqual(store.get(b"k"), b"confidential")

    def test_store_keeps_table_format_1_until_it_is_upgraded(self) -> None:
        path, first = self.top / "old", Options(table_format_1=True)
        self.assertEqual(self.store.stats()["table_format"], 2)
        for options, expected in (first, 1), (Options(), 1), (Options(upgrade_tables=True), 2):
            with Store(path, options) as store:
                self.assertEqual(store.stats()["table_format"], expected)
        with self.assertRaises(libkv.Error) as refusal:
            Store(path, first)
        self.assertEqual(refusal.exception.code, libkv.Code.EFORMAT)

    def test_frozen_store_keeps_its_moment_beside_the_writer(self) -> None:
        self.store.put(b"k", b"old")
        with Store(self.top / "store", Options(frozen=True)) as view:
            self.store.put(b"k", b"new")
            self.assertEqual(view.get(b"k"), b"old")
            self.assertRaisesRegex(libkv.Error, "FROZEN", view.put, b"k", b"v")

    def test_compression_is_passed_on(self) -> None:
        Store(self.top / "fast", Options(compression=libkv.COMPRESS_FAST)).close()
        with self.assertRaisesRegex(libkv.Error, "compression is 20"):
            Store(self.top / "wrong", Options(compression=20))

    def test_compaction_frees_space_and_can_be_canceled(self) -> None:
        def cancel(_: libkv.CompactReport) -> None:
            raise KeyError

        space = self.store.space("other")
        space.put(b"a", os.urandom(20000))
        self.store.flush()
        self.assertRaises(KeyError, self.store.compact, progress=cancel)
        self.assertEqual(space.compact_range(prefix=b"b").bytes_read, 0)
        self.assertEqual(space.compact_range(stop=b"b").bytes_written, 0)
        space.put(b"a", os.urandom(20000))
        self.assertGreater(space.compact_range(stop=b"b").bytes_written, 20000)
        space.delete(b"a")
        steps: list[libkv.CompactReport] = []
        report = self.store.compact(progress=steps.append)
        self.assertGreater(report.bytes_read, report.bytes_written + 20000)
        self.assertEqual((steps[-1], report.bytes_left), (report, 0))

    def test_conditions_and_contexts(self) -> None:
        first = self.store.put(b"k", b"1", condition=Condition.IF_ABSENT)
        with self.assertRaises(libkv.ConflictError):
            self.store.put(b"k", b"2", condition=Condition.IF_ABSENT)
        self.store.put(b"k", b"3", context=first.context)
        with self.assertRaises(libkv.ConflictError):
            self.store.delete(b"k", context=first.context)
        self.assertEqual(self.store.get(b"k"), b"3")

    def test_a_batch_is_written_whole_or_not_at_all(self) -> None:
        space = self.store.space("other")
        with space.batch() as batch:
            for key in b"a1", b"a2", b"a3", b"b1":
                batch.put(key, key)
            batch.delete(b"a2")
        with self.assertRaises(KeyError), space.batch() as batch:
            batch.delete(b"a1")
            raise KeyError
        self.assertEqual([k for k, _ in space.items(prefix=b"a", reverse=True)], [b"a3", b"a1"])
        self.assertEqual(list(space.items(start=b"a2", stop=b"b1")), [(b"a3", b"a3")])
        self.assertEqual(self.store.space("other").get(b"b1"), b"b1")
        self.assertEqual(list(self.store.items()), [])

    def test_wrong_arguments_are_refused(self) -> None:
        wrong: Any
        for wrong in "text", 5, None:
            self.assertRaises(TypeError, self.store.put, b"k", wrong)
        self.assertRaises(ValueError, self.store.put, b"k", b"v", ttl=0)
        self.assertRaises(ValueError, self.store.space, "a\0b")
        self.assertRaises(OverflowError, self.store.space, "a", Policy(n=259))
        self.assertRaises(OverflowError, Store, None, Options(memory=-1))
        self.assertRaisesRegex(libkv.Error, "key", self.store.get, b"")
        for field in "memory", "disk", "log_limit":
            wrong = {field: 12345}
            with self.assertRaisesRegex(libkv.Error, f"kv_options.{field} is 12345"):
                Store(self.top / "new", Options(**wrong))

    def test_nothing_can_be_used_after_close(self) -> None:
        space = self.store.space("other")
        space.put(b"k", b"v")
        items = space.items()
        next(items)
        reading, errors = threading.Event(), []

        def read_until_closed() -> None:
            try:
                while space.get(b"k"):
                    reading.set()
            except ValueError as error:
                errors.append(error)

        reader = threading.Thread(target=read_until_closed)
        reader.start()
        reading.wait()
        self.store.close()
        reader.join()
        self.assertEqual(len(errors), 1)
        self.assertRaises(ValueError, next, items)
        Store(self.top / "store").close()

    def test_a_cluster_has_siblings_and_strong_keyspaces(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as a, socket.socket() as b:
            b.bind(("127.0.0.1", 0))
            seeds = [f"127.0.0.1:{s.getsockname()[1]}" for s in (a, b)]
        key_file = self.top / "cluster.key"
        key_file.write_text("k" * 32 + "\n")
        both: Any = {"policy": Policy(n=2), "timeout": 30}
        first = Options(listen=seeds[0], create_cluster=True, cluster_key=b"k" * 32, **both)
        second = Options(listen=seeds[1], seeds=seeds[:1], cluster_key_file=key_file, **both)
        with Store(self.top / "1", first) as one, Store(self.top / "2", second) as two:
            base = one.put(b"k", b"0").context
            one.put(b"k", b"1", context=base)
            two.put(b"k", b"2", context=base)
            self.assertCountEqual(two.read(b"k").values, [b"1", b"2"])
            self.assertRaises(libkv.SiblingsError, two.get, b"k")
            self.assertCountEqual(two.items(), [(b"k", b"1"), (b"k", b"2")])
            two.put(b"k", b"3", overwrite=True)
            self.assertEqual(one.get(b"k"), b"3")
            names = one.space("names", Policy(n=2, strong=True))
            names.put(b"name", b"1", condition=Condition.IF_ABSENT)
            with self.assertRaises(libkv.ConflictError):
                names.put(b"name", b"2", condition=Condition.IF_ABSENT)
