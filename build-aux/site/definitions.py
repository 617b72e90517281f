"""Finds where the manual defines each name, so that a search for the name leads there first.

The names are those of pages, calls, structs and their fields, constants, log events, and the
options, variables and commands of the tools. Ranking by words cannot find their pages: a name
consists of common words, and other pages mention it more often than its definition does.

A definition gets an anchor, and an entry in the search index with a tag for each of its names.
Tags outrank all text, and only theme/search.js asks for them.
"""

import html
import re
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

TEASER_LEN = 300

# The pages that may define a name. Of two equal definitions, that on the earlier page counts.
DEFINERS = [r"kv\.md", r"kv_events\.md", r"kvctl\.md", r"kvctl-.*", r".*\.[13]"]
TOOLS = re.compile(r"kvctl.*|.*\.1")

# Matches the start of a term, an item, a row or a paragraph, and looks at its text.
BLOCK = re.compile(r"(?:<(?P<tag>dt|li|p)\b[^>]*>|<tr>\s*<(?P<cell>td)\b[^>]*>)"
                   r"(?=(?P<body>.*?)(?:</dd>|</li>|</tr>|</?p\b|<dl\b))|(?P<list></?dl\b)", re.S)
CODE = re.compile(r'<(?:code|var)(?: class="(?P<kind>\w+)")?[^>]*>(?P<text>[^<]*)</')
# Matches the names that an item or a row begins with.
HEAD = re.compile(r"(?:\s*<code>[^<]*</code>(?:,| and| or)?)+(?=:|</td>)")
OPTION = re.compile(r"(?<![\w-])--[a-z][a-z-]*")
STRUCT = re.compile(r"^typedef struct (kv_\w+) \{(.*?)^\}", re.M | re.S)
FIELD = re.compile(r"\(\*(\w+)\)|(\w+)(?:\[\w*\])?\s*[,;]")
COMMAND = re.compile(r'_command = \{\s*\.name = "([\w-]+)"')

# How a block has a name: as its subject, at its beginning, or somewhere in its text.
SUBJECT, BEGINNING, MENTION = range(3)


@dataclass
class Block:
    page: str
    location: str
    text: str
    order: tuple[int, int]
    siblings: set[str]  # the fields that its list of terms defines
    tags: set[str] = field(default_factory=set)


def tag_of(name: str) -> str:
    """Returns a token that the search engine does not split, and that no word begins like."""
    return "_" + re.sub(r"\W", lambda sign: f"_{ord(sign[0])}", name.lower())


def plain(markup: str) -> str:
    return " ".join(html.unescape(re.sub(r"<[^>]*>", "", markup.replace("</t", " </t"))).split())


def fields_of_structs() -> dict[str, set[str]]:
    headers = "".join(path.read_text() for path in sorted(Path("include").glob("*.h")))
    code = re.sub(r"/\*.*?\*/|(?<=\))\([^;]*", "", headers, flags=re.S)
    return {name: {pointer or plain_field for pointer, plain_field in FIELD.findall(body)}
            for name, body in STRUCT.findall(code)}


class Definitions:
    def __init__(self) -> None:
        self.blocks: list[Block] = []
        self.places: dict[str, list[tuple[int, Block]]] = {}
        self.commands = {name for path in Path("tools/kvctl").rglob("*.c")
                         for name in COMMAND.findall(path.read_text())}

    def names_in(self, page: str, kind: str | None, text: str) -> list[str]:
        """Returns the names in one span of code. kind is its macro of mdoc, if it has one."""
        if kind == "Er":  # each call lists its errors, but kv(7) defines them
            return []
        if not TOOLS.fullmatch(page):
            return re.findall(r"^kv_\w+" if kind in ("Vt", "Fa") else r"^\w[\w.-]*$", text)
        command = text.removeprefix("kvctl ").split(" ")[0]
        commands = [f"kvctl {command}"] if command in self.commands and not kind else []
        return commands + OPTION.findall(text) + re.findall(r"^KVCTL_\w+", text)

    def note(self, block: Block, match: re.Match[str]) -> None:
        body = match["body"]
        head = HEAD.match(body) if match["tag"] != "p" else None
        head_len = body.find("</dt>") if match["tag"] == "dt" else head.end() if head else 0
        for code in CODE.finditer(body):
            how = SUBJECT if code.start() < head_len else MENTION if code.start() else BEGINNING
            for name in self.names_in(block.page, code["kind"], plain(code["text"])):
                self.places.setdefault(name, []).append((how, block))
                if how == SUBJECT and code["kind"] == "Va":
                    block.siblings.add(name)

    def add_page(self, source: str, url: str, content: str) -> str:
        """Notes the blocks of a page of the manual. Returns its HTML with their anchors."""
        rank = next((i for i, name in enumerate(DEFINERS) if re.fullmatch(name, source)), None)
        lists: list[set[str]] = []

        def visit(match: re.Match[str]) -> str:
            if match["list"] == "<dl":
                lists.append(set())
            elif match["list"]:
                lists.pop()
            if rank is None or match["list"] or not CODE.search(match["body"]):
                return match[0]
            anchor = f"block-{len(self.blocks)}"
            self.blocks.append(Block(source, f"{url}#{anchor}", plain(match["body"])[:TEASER_LEN],
                                     (rank, len(self.blocks)), lists[-1] if lists else set()))
            self.note(self.blocks[-1], match)
            return f'{match[0]}<span id="{anchor}" class="anchor"></span>'

        return BLOCK.sub(visit, content)

    def best_place(self, name: str) -> tuple[int, Block]:
        """Prefers the block whose subject the name is, and then the page that has it most often."""
        counts = Counter(block.page for _, block in self.places[name])
        return min(self.places[name], key=lambda place: (
            place[0], place[0] != SUBJECT and -counts[place[1].page], place[1].order))

    def place_struct(self, struct: str, fields: set[str]) -> None:
        """Several structs have fields of the same name. Those of this struct are on the pages
        that name it, and preferably in a list of terms that consists mostly of its fields."""
        named = self.places.get(struct, []) + self.places.get(f"{struct.upper()}_INIT", [])
        pages = {block.page for _, block in named}
        places = {name: [place for place in self.places.get(name, []) if place[1].page in pages]
                  for name in fields}
        counts = Counter(page for some in places.values() for page in {b.page for _, b in some})

        def rank(place: tuple[int, Block]) -> tuple[object, ...]:
            how, block = place
            is_term = how == SUBJECT and 2 * len(block.siblings & fields) > len(block.siblings)
            return not is_term, -counts[block.page], how, block.order

        chosen = {name: min(places[name], key=rank) for name in sorted(fields) if places[name]}
        self.places |= {f"{struct}.{name}": [place] for name, place in chosen.items()}
        for home, _ in Counter(block.page for _, block in chosen.values()).most_common(1):
            self.places[struct] = [place for place in named if place[1].page == home]

    def entries(self, taken: set[str]) -> list[dict[str, object]]:
        """Returns the entries for the search index. taken: the names of pages and calls."""
        for struct, fields in fields_of_structs().items():
            self.place_struct(struct, fields)
        for name in self.places.keys() - taken:
            if not name.isalnum():
                self.best_place(name)[1].tags.add(tag_of(name))
        # Without a title, a definition does not outrank the guides in a search for plain words.
        return [{"location": block.location, "title": "", "text": block.text,
                 "tags": sorted(block.tags)} for block in self.blocks if block.tags]
