"""Runs the tests that do not fork, for AddressSanitizer.

The run-time library of gcc 12 does not lock its allocator around fork(). So a child hangs if
another thread of its parent was in malloc() at that moment.
"""

import inspect
import re
import unittest
from pathlib import Path


class Loader(unittest.TestLoader):
    def getTestCaseNames(self, case):
        return [
            name
            for name in super().getTestCaseNames(case)
            if not re.search(r"fork\(|multiprocessing", inspect.getsource(getattr(case, name)))
        ]


if __name__ == "__main__":
    start = str(Path(__file__).parent)
    unittest.main(None, argv=[__file__, "discover", "-s", start], testLoader=Loader())
