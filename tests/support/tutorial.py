"""Follows man/kv_tutorial.md as a reader does, with the libkv that is installed below PREFIX.

    python3 tests/support/tutorial.py PREFIX

A `c` block is saved under the name in its first line. An `sh` block is run, and must print exactly
the `text` block after it. Only two things differ from the page: the nodes listen at free ports,
and warnings of the compiler are fatal. Uses CC.
"""

import os
import re
import socket
import subprocess
import sys
import tempfile
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

PAGE = Path("man/kv_tutorial.md")
STRICT_CC = 'cc() { command ${CC:-cc} -std=c23 -Wall -Wextra -Wconversion -Werror "$@"; }\n'
END_JOBS = "trap 'kill $(jobs -p) 2>/dev/null || :' EXIT\n"  # those of a step that fails
LIMIT_S = 120


def free_address(stack: ExitStack) -> str:
    """Reserves a port until the stack closes, so that it is still free when its node restarts."""
    holder = stack.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return f"127.0.0.1:{holder.getsockname()[1]}"


def run(commands: str, shown: str, work: Path) -> None:
    done = subprocess.run(
        ["timeout", str(LIMIT_S), "bash", "-e", "-o", "pipefail", "-c",
         STRICT_CC + END_JOBS + commands],
        cwd=work, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    if done.returncode != 0 or done.stdout != shown:
        sys.exit(f"{PAGE}: a step differs from the page:\n{commands}\nThe page shows:\n{shown}\n"
                 f"The step ends with status {done.returncode}, and prints:\n{done.stdout}")


def follow(text: str, work: Path) -> None:
    blocks = re.findall(r"^```(\w*)\n(.*?)^```$", text, re.M | re.S)
    kinds = [kind for kind, _ in blocks]
    if not re.fullmatch(r"((c )*sh text )+", " ".join(kinds) + " "):
        sys.exit(f"{PAGE}: each step must have its c blocks, then an sh block, then a text block")
    for i, (kind, body) in enumerate(blocks):
        if kind == "c":
            name = re.match(r"/\* (\w+\.[ch]) \*/\n", body)
            if not name:
                sys.exit(f"{PAGE}: this block does not begin with the name of its file:\n{body}")
            (work / name[1]).write_text(body)
        elif kind == "sh":
            run(body, blocks[i + 1][1], work)
    print(f"tutorial: {kinds.count('sh')} steps print what the page shows")


def main(prefix: Path) -> None:
    folders = {"PATH": "bin", "PKG_CONFIG_PATH": "lib/pkgconfig", "LD_LIBRARY_PATH": "lib"}
    for name, folder in folders.items():
        os.environ[name] = f"{prefix / folder}:{os.environ.get(name, '')}".rstrip(":")
    with ExitStack() as stack:
        free: dict[str, str] = defaultdict(lambda: free_address(stack))
        text = re.sub(r"127\.0\.0\.1:\d+", lambda shown: free[shown[0]], PAGE.read_text())
        follow(text, Path(stack.enter_context(tempfile.TemporaryDirectory())))


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve())
