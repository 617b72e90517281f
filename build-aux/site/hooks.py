"""MkDocs calls these functions. They link the names of manual pages, and edit the search index."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parent))  # MkDocs loads this file without its folder
from definitions import Definitions, tag_of  # noqa: E402

# The page of each name. Several calls share one page.
LIST = subprocess.check_output(["sh", "build-aux/manual", "--list"], text=True).splitlines()
PAGES = {Path(page).stem: f"man/{Path(source).stem}.html" for page, source in map(str.split, LIST)}
SOURCES = {f"man/{Path(line.split()[1]).stem}.html": Path(line.split()[1]).name for line in LIST}
DEFINITIONS = Definitions()

# The search leaves out listings and the maintainers' documents, which would hide the manual.
SEARCHED = re.compile(r"man/(?!calls)|(bindings/\w+/|examples/)?index\.html|bench/RESULTS|#|$")

# Matches markup that gets no link, or a name as in kv_put(3) and kv_put().
MARKUP_OR_NAME = re.compile(
    r"<(a|h[1-6])\b.*?</\1>|<[^>]*>|\b(?P<name>kv[\w-]*)\((?P<section>[137]?)\)", re.S)

# Matches a call in highlighted code.
CALL = re.compile(r'<span class="nf?">(?P<name>kv_\w+)</span>(?=<span class="p">\()')


def on_page_content(content: str, page: Any, **_: Any) -> str:
    def link(match: re.Match[str]) -> str:
        target = PAGES.get(match["name"])
        if not target and match.groupdict().get("section"):
            raise SystemExit(f"{page.file.src_path}: {match[0]}: no such manual page")
        if not target or target == page.url:
            return match[0]
        return f'<a href="{os.path.relpath(target, Path(page.url).parent)}">{match[0]}</a>'

    if page.url in SOURCES:
        content = DEFINITIONS.add_page(SOURCES[page.url], page.url, content)
    return CALL.sub(link, MARKUP_OR_NAME.sub(link, content))


def on_post_build(config: Any) -> None:
    path = Path(config["site_dir"], "search/search_index.json")
    index = json.loads(path.read_text())
    index["docs"] = [entry for entry in index["docs"] if SEARCHED.match(entry["location"])]
    # A match in a title ranks first, so the title of a page gets the names of all its calls.
    for entry in index["docs"]:
        if target := PAGES.get(entry["title"].removesuffix("(3)")):
            entry["title"] = ", ".join(sorted(name for name in PAGES if PAGES[name] == target))
        if names := [name for name in PAGES if PAGES[name] == entry["location"]]:
            entry["tags"] = [tag_of(name) for name in names]
    index["docs"] += DEFINITIONS.entries(set(PAGES))
    path.write_text(json.dumps(index))
