"""Prints several sources as one, which a compiler translates in less time than each alone.

    python3 build-aux/join.py SOURCE... >joined.c

Private names get a prefix, as in the amalgamation. Messages and reports name the original lines.
"""

import sys
from pathlib import Path

from amalgamate import DEFINE, with_own_names


def main() -> None:
    """Writes the sources to the standard output."""
    lines = []
    for name in sys.argv[1:]:
        text = with_own_names(Path(name))
        lines += [f'#line 1 "{name}"', text]
        lines += [f"#undef {macro}" for macro in sorted(set(DEFINE.findall(text)))]
    sys.stdout.buffer.write("\n".join([*lines, ""]).encode())


if __name__ == "__main__":
    main()
