"""Options, statistics, dumps, verification and removal."""

import io
import os
import re
import types
from pathlib import Path

import libkv
from fixtures import Case, make_siblings
from libkv import Options, Policy, Store


class OperationTest(Case):
    def test_secrets_are_not_printed(self):
        options = Options(cluster_key=b"secret" * 4, tls=libkv.Tls(key=b"secret"))
        self.assertNotIn("secret", f"{options} {options!r}")
        options = Options(cluster_key_file="secret", tls=libkv.Tls(key_file="secret"))
        self.assertNotIn("secret", f"{options} {options!r}")

    def test_options_reach_the_library(self):
        self.open().close()
        for name, value, text in (
            ("must_create", True, "exists|already"),
            ("workers", 17, "workers is 17"),
            ("write_rate", 5, "write_rate is 5"),
            ("placed", True, "layout"),
            ("weight", 5, "weight"),
            ("checkpoint_dir", self.top, "checkpoint_dir"),
            ("tls", libkv.Tls(), "tls"),
        ):
            with self.subTest(name), self.assertRaisesRegex(libkv.Error, text):
                self.open(options=Options(**{name: value}))

    def test_the_numbers_and_fields_are_those_of_the_header(self):
        header = (Path(__file__).parents[3] / "include" / "kv.h").read_text()
        numbers = {
            name: 1 << int(value) if shifted else int(value)
            for name, shifted, value in re.findall(r"KV_(\w+) =\s+(1u << )?(-?\d+)", header)
        }
        codes = {name: number for name, number in numbers.items() if number < 0}
        self.assertEqual({code.name: code for code in libkv.Code if code}, codes)
        for prefix, members in (
            ("MEMBER_", libkv.MemberState),
            ("HEALTH_", libkv.Problem),
            ("STAT_", libkv.FigureKind),
            ("EVENT_", [kind for kind in libkv.EventKind if kind]),
        ):
            wanted = {name: number for name, number in numbers.items() if name.startswith(prefix)}
            self.assertEqual({prefix + member.name: member for member in members}, wanted)
        for stage in libkv.Stage:
            self.assertEqual(stage, numbers["RING_" + stage.name])
        for name, value in vars(Options()).items():
            if value is False and name not in ("placed", "create_cluster"):
                flags = libkv.options.options_fields(Options(**{name: True}))["flags"]
                self.assertEqual(flags, numbers[name.upper()])

    def test_damage_is_found_and_salvaged(self):
        with self.open() as store:
            store[b"k"] = os.urandom(20000)
            store.flush()
            self.assertEqual(store.verify().problems, 0)
            store[b"logged"] = b"v"
            for table in (self.top / "store").glob("*.sst"):
                with table.open("r+b") as file:
                    file.seek(100)
                    file.write(b"damage")
            with self.assertRaises(libkv.CorruptError) as caught:
                store.verify()
            self.assertEqual(caught.exception.report.damaged_tables, 1)
        (self.top / "store" / "CURRENT").unlink()
        self.assertRaises(libkv.CorruptError, self.open)
        with self.open(options=Options(salvage=True)) as store:
            self.assertEqual(store[b"logged"], b"v")
            self.assertRaises(libkv.InUseError, libkv.remove, self.top / "store")
        libkv.remove(os.fsencode(self.top / "store"))
        self.assertRaises(libkv.NotFoundError, self.open, options=Options(must_exist=True))

    def test_statistics(self):
        store = self.open()
        store[b"k"] = b"v"
        store.flush()
        stats = store.stats()
        self.assertEqual((stats.puts, stats["flushes"], sum(stats.table_files)), (1, 1, 1))
        latency = stats.put_latency
        self.assertEqual((latency.count, sum(latency.buckets), len(latency.buckets)), (1, 1, 256))
        self.assertTrue(0 < latency.mean == latency.max == latency.percentile(100) < 60)
        figure = next(figure for figure in stats.figures if figure.name == "disk_bytes")
        self.assertEqual((figure.kind, figure.unit), (libkv.FigureKind.GAUGE, "bytes"))
        self.assertRaises(AttributeError, getattr, stats, "nothing")
        self.assertRegex(libkv.version(), r"^\d+\.\d+\.\d+$")

    def test_a_dump_is_loaded(self):
        class Slow(io.RawIOBase):
            def write(self, data):
                return file.write(data[:1000])

        store, file = self.open(options=Options(policy=Policy(ttl=60))), io.BytesIO()
        store[b"k"] = store.space("other")[b"k"] = value = os.urandom(300000)
        report = store.dump(Slow())
        self.assertEqual(report, libkv.DumpReport(2, 2, len(file.getvalue())))
        self.assertEqual(libkv.dump_policy(file.getvalue()[:256]), Policy(ttl=60))
        with Store(None, Options(policy=Policy(ttl=60))) as copy:
            with self.assertRaises(libkv.CorruptError) as caught:
                copy.load(io.BytesIO(file.getvalue()[:-1]))
            self.assertEqual(caught.exception.report.spaces, 2)
            self.assertEqual(copy.load(io.BytesIO(file.getvalue())), report)
            self.assertEqual(copy.space("other")[b"k"], value)
            self.assertRaises(TypeError, copy.load, io.StringIO("text"))
            self.assertRaises(TypeError, copy.dump, io.StringIO())
            short = types.SimpleNamespace(write=Slow().write)
            self.assertRaisesRegex(OSError, "1000 of", copy.dump, short)

    def test_missing_keys_are_loaded_and_differences_are_reported(self):
        store, file, told = self.open(), io.BytesIO(), []
        store[b"a"] = store[b"b"] = store[b"c"] = store.space("other")[b"\xff"] = b"old"
        store.dump(file)
        store[b"a"] = store.space("other")[b"\xff"] = b"new"
        del store[b"b"]
        dump = file.getvalue()
        report = store.load_missing(io.BytesIO(dump), lambda *names: told.append(names))
        self.assertEqual(report, libkv.DumpReport(2, 1, len(dump), kept=3, differing=2))
        self.assertEqual(told, [("", b"a"), ("other", b"\xff")])
        self.assertEqual([store[b"a"], store[b"b"]], [b"new", b"old"])
        self.assertEqual(store.load_missing(io.BytesIO(dump)).kept, 4)
        self.assertRaises(KeyError, store.load_missing, io.BytesIO(dump), lambda _, key: {}[key])

    def test_a_cursor_merges_siblings_in_both_directions(self):
        store = self.open(options=Options(placed=True, merge=lambda _, values: b"".join(values)))
        store[b"{t}a"] = store[b"{t}c"] = b"v"
        make_siblings(store, b"{t}b")
        with store.cursor(prefix=b"{t}") as cursor:
            forth, back = cursor.next, cursor.previous
            entries = [move() for move in (forth, forth, back, forth, forth, back, forth)]
        self.assertEqual(b"".join(e.key[3:] for e in entries), b"ababcbc")
        self.assertEqual([e.value for e in entries], [store[e.key] for e in entries])
        self.assertFalse(any(e.has_siblings for e in entries))

    def test_siblings_are_merged_for_every_read(self):
        def merge(key, values):
            return merging(key, values)

        def merging(key, values):
            return bytearray(key + b"".join(sorted(values)) * 10000)

        store, file = self.open(options=Options(placed=True, merge=merge)), io.BytesIO()
        make_siblings(store, b"k")
        wanted = b"k" + b"12" * 10000
        self.assertEqual([store[b"k"], *store.values(), *store.get_many([b"k"])], [wanted] * 3)
        self.assertEqual(next(store.watch(b"k")).value, wanted)
        store.dump(file)
        self.assertEqual(store.load_missing(io.BytesIO(file.getvalue())).differing, 0)
        with Store(None) as copy:
            copy.load(io.BytesIO(file.getvalue()))
            self.assertEqual(copy[b"k"], wanted)

        def merging(key, _):  # noqa: F811
            return store.stats() and {}[key]

        watch = store.watch(b"k")
        self.assertRaises(KeyError, store.get, b"k")
        self.assertRaises(KeyError, watch.next)
        self.assertRaises(KeyError, watch.next)  # it has kept the event
        self.assertRaisesRegex(RuntimeError, "must not use", store.dump, file)
