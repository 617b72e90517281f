"""The import is light, and its records still are frozen dataclasses."""

import copy
import dataclasses
import inspect
import pickle

import libkv
from fixtures import Case

RECORDS = [
    cls for name in libkv.__all__ if isinstance(cls := getattr(libkv, name), type)
    and "__dataclass_fields__" in vars(cls)
]


def example(cls):
    return cls(**{name: number for number, name in enumerate(cls.__annotations__)})


class RecordsTest(Case):
    def test_a_short_program_imports_no_large_module(self):
        printed = self.program("""
            import sys
            before = set(sys.modules)
            import libkv
            with libkv.Store(None, libkv.Options(memory=4 << 20)) as store:
                assert store.put(b"k", b"v").context == store.read(b"k").context
                assert next(iter(store.cursor())).value == store[b"k"]
            print({"dataclasses", "inspect", "logging", "random"} & (set(sys.modules) - before))
        """, head="")
        self.assertEqual(printed, "set()\n")

    def test_logging_may_be_imported_after_libkv(self):
        printed = self.program("""
            import libkv
            store = libkv.Store(None, libkv.Options(placed=True, log_requests=True))
            import logging, time
            class Handler(logging.Handler):
                def emit(self, record):
                    time.sleep(0)  # lets the exit begin
                    events.append(record.event)
                def close(self):
                    print(events.count("store-opened"), "request" in events)
            events = []
            logging.basicConfig(level=logging.DEBUG, handlers=[Handler()])
            libkv.Store(None).close()
            store.put(b"k", b"v")
        """, head="")
        self.assertEqual(printed, "1 True\n")

    def test_each_record_behaves_like_its_dataclass(self):
        self.assertGreater(len(RECORDS), 20)
        for cls in RECORDS:
            real = dataclasses.make_dataclass(
                cls.__name__, [(f.name, f.type, copy.copy(f)) for f in dataclasses.fields(cls)],
                frozen=True,
            )
            ours, theirs = example(cls), example(real)
            first = next(iter(cls.__annotations__))
            self.assertEqual(inspect.signature(cls), inspect.signature(real))
            self.assertEqual(cls.__match_args__, real.__match_args__)
            self.assertEqual((repr(ours), hash(ours)), (repr(theirs), hash(theirs)))
            self.assertEqual(dataclasses.asdict(ours), dataclasses.asdict(theirs))
            self.assertEqual(pickle.loads(pickle.dumps(ours)), ours)
            self.assertNotEqual(dataclasses.replace(ours, **{first: -1}), ours)
            self.assertNotEqual(ours, theirs)
            self.assertRaises(dataclasses.FrozenInstanceError, setattr, ours, "other", 1)
            self.assertRaises(dataclasses.FrozenInstanceError, delattr, ours, first)

    def test_a_subclass_may_add_fields_and_attributes(self):
        @dataclasses.dataclass(frozen=True)
        class Named(libkv.Policy):
            name: str

        class Noted(libkv.Policy):
            pass

        self.assertEqual(
            dataclasses.astuple(Named("a", n=3)), (None, 3, 0, 0, False, False, False, "a"))
        noted = Noted(n=3)
        noted.note = "free"
        self.assertRaises(dataclasses.FrozenInstanceError, setattr, noted, "n", 1)
