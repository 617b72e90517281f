"""Collects the pages of the site for MkDocs. Run it at the top of the sources.

    python3 build-aux/site/pages.py WORK SITE

Writes WORK/pages, and WORK/mkdocs.yml, which builds the site in the folder SITE. The site has the
files of the menu and every file that a page links to. Each keeps its path. Markdown and pictures
are copied, mandoc converts the manual pages, and other files and folders become listings.
"""

import html
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
MAN = Path("man")
PICTURES = {".png", ".svg"}
LANGUAGES = {".c": "c", ".h": "c", ".cpp": "cpp", ".hpp": "cpp", ".py": "python", ".sh": "sh"}

# The guides in the order of the menu. Any other guide follows under its name.
GUIDES = {
    "kv_tutorial": "Tutorial",
    "kv": "Overview",
    "kv_serializable": "A serializable cluster",
    "kv_cluster": "How a cluster works",
    "kv_consistency": "Consistency",
    "kv_production": "Before production",
    "kv_operations": "Running a cluster",
    "kv_recovery": "Recovery",
    "kv_upgrading": "Upgrading",
    "kv_security": "Security",
    "kv_events": "Log events",
    "kv_recipes": "Recipes",
    "kv_languages": "Other languages",
    "kv_windows": "Windows",
    "kv_migration": "Coming from another store",
}
OTHERS = {
    "Installing": "INSTALL.md",
    "C++": "bindings/cpp/README.md",
    "Python": "bindings/python/README.md",
    "Node.js": "bindings/node/README.md",
    "Examples": "examples/README.md",
    "Benchmarks": "bench/RESULTS.md",
    "Changelog": "CHANGELOG.md",
}

# Matches code, which has no links, or the path of a relative link.
CODE_OR_LINK = re.compile(
    r"(?P<ticks>`+).*?(?P=ticks)|(?P<lead>\]\(|^\[[^]\n]+\]: )(?!\w+:)(?P<path>[^\s)#]+)",
    re.M | re.S)


def source_of(path: Path) -> Path:
    """Returns the file that the site shows for a path."""
    path = Path(os.path.relpath(path.resolve()))
    return path / "README.md" if (path / "README.md").exists() else path


def page_of(source: Path) -> str:
    if source.parent == MAN and source.suffix in (".1", ".3"):
        return str(source.with_suffix(".md"))
    name = re.sub(r"(^|/)\.", r"\1_", str(source))  # MkDocs skips hidden files and folders
    return name if source.suffix in PICTURES | {".md"} else f"{name}.md"


def plain(markup: str) -> str:
    return html.unescape(re.sub(r"<[^>]*>", "", markup))


def from_mdoc(source: Path) -> str:
    """Returns mandoc's HTML. The headings become Markdown, from which MkDocs lists the contents."""
    text = subprocess.check_output(["mandoc", "-Thtml", "-Ofragment", source], text=True)
    text = text[text.index("<section"):text.rindex("</section>")]
    text = re.sub(r"</?section[^>]*>", "", text)
    text = re.sub(r'<a class="(?:Xr|In|permalink)"[^>]*>(.*?)</a>', r"\1", text, flags=re.S)
    text = text.replace("<pre>", "<pre><code>").replace("</pre>", "</code></pre>")
    # mandoc spells a hyphen differently in the anchor of a heading and in a link to it.
    text = re.sub(r'(id="|href="#)[^"]*', lambda match: match[0].replace("-", "_"), text)
    page = f"# {source.stem}({source.suffix[1:]})\n"
    for level, anchor, title, body in re.findall(
            r'<h([12]) [^>]*id="([^"]*)">(.*?)</h\1>(.*?)(?=<h[12] |\Z)', text, re.S):
        title = " ".join(plain(title).split())
        heading = f"## {title.capitalize()}" if level == "1" else f"### {title}"
        page += f'\n<div id="{anchor}"></div>\n\n{heading}\n\n<div>{body}</div>\n'
    return page


def listing(source: Path) -> str:
    if source.is_dir():
        text = "".join(f"{path.name}\n" for path in sorted(source.iterdir()))
    else:
        text = source.read_text()
    return f"# {source}\n\n``````{LANGUAGES.get(source.suffix, 'text')}\n{text}``````\n"


def index_of_calls() -> str:
    page = "# All calls\n\n| calls | purpose |\n|---|---|\n"
    for source in sorted(MAN.glob("*.3")):
        head, rest = source.read_text().split("\n.Nd ", 1)
        names = "<br>".join(f"`{name}(3)`" for name in re.findall(r"^\.Nm (\w+)", head, re.M))
        page += f"| {names} | {rest.splitlines()[0]} |\n"
    return page


class Pages:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.added: set[Path] = set()

    def add(self, path: Path) -> str:
        """Writes the page of a file, and the pages that it links to. Returns the page's path."""
        source = source_of(path)
        if source not in self.added:
            self.added.add(source)
            page = self.folder / page_of(source)
            page.parent.mkdir(parents=True, exist_ok=True)
            if source.suffix in PICTURES:
                shutil.copyfile(source, page)
            else:
                page.write_text(self.markdown(source))
        return page_of(source)

    def markdown(self, source: Path) -> str:
        if source.suffix == ".md":
            return CODE_OR_LINK.sub(lambda match: self.link(source, match), source.read_text())
        return from_mdoc(source) if source.suffix in (".1", ".3") else listing(source)

    def link(self, source: Path, match: re.Match[str]) -> str:
        if not match["path"]:
            return match[0]
        target = source.parent / match["path"]
        if not target.exists() or not target.resolve().is_relative_to(Path.cwd()):
            sys.exit(f"{source}: {match['path']}: the link leads to no file of the sources")
        return match["lead"] + os.path.relpath(self.add(target), source.parent)


def main(work: Path, site: Path) -> None:
    pages = Pages(work / "pages")
    shutil.rmtree(pages.folder, ignore_errors=True)
    guides = GUIDES | {p.stem: p.stem for p in sorted(MAN.glob("kv_*.md")) if p.stem not in GUIDES}
    calls = [{p.stem: pages.add(p)} for p in sorted(MAN.glob("*.3"))]
    tools = sorted([*MAN.glob("*.1"), *MAN.glob("kvctl*.md")])
    menu = [
        {"Start": pages.add(Path("README.md"))},
        *({title: pages.add(MAN / f"{name}.md")} for name, title in guides.items()),
        {"Tools": [{p.stem: pages.add(p)} for p in tools]},
        {"Calls": [{"All calls": "man/calls.md"}, *calls]},
        {"Headers": [{p.name: pages.add(p)} for p in sorted(Path("include").glob("*.h"))]},
        *({title: pages.add(Path(path))} for title, path in OTHERS.items()),
    ]
    (pages.folder / "man/calls.md").write_text(index_of_calls())
    shutil.copy(HERE / "site.css", pages.folder)
    (work / "mkdocs.yml").write_text(json.dumps({
        "INHERIT": str(HERE / "mkdocs.yml"),
        "hooks": [str(HERE / "hooks.py")],
        "theme": {"custom_dir": str(HERE / "theme")},
        "docs_dir": "pages",
        "site_dir": str(site.resolve()),
        "nav": menu,
    }))


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(Path(sys.argv[1]), Path(sys.argv[2]))
