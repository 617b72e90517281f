"""Checks that each link and anchor of a site exists, and that no page loads from another host.

    python3 build-aux/site/links.py SITE

Uses no network, so it does not follow the links to other sites.
"""

import os
import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urljoin, urlsplit


class Page(HTMLParser):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: set[tuple[str, str]] = set()  # the tag and the address
        self.feed(path.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src"):
                self.links.add((tag, value))


def fault(site: Path, pages: dict[str, Page], tag: str, address: str) -> str | None:
    url = urlsplit(address)
    if url.scheme or url.netloc:
        return None if tag == "a" else "the page loads this from another host"
    path = unquote(url.path) + ("index.html" if url.path.endswith("/") else "")
    if path not in pages:
        return None if os.path.isfile(f"{site}{path}") else "no such file"
    if url.fragment and unquote(url.fragment) not in pages[path].anchors:
        return "no such anchor"
    return None


def main(site: Path) -> None:
    pages = {f"/{path.relative_to(site)}": Page(path) for path in site.rglob("*.html")}
    links = sorted((name, *link) for name, page in pages.items() for link in page.links)
    faults = [f"{site}{name}: {address}: {why}" for name, tag, address in links
              if (why := fault(site, pages, tag, urljoin(name, address)))]
    if faults or not links:
        sys.exit("\n".join(faults) or f"{site}: no pages")
    print(f"site: {len(links)} links of {len(pages)} pages ok")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(Path(sys.argv[1]))
