"""A Sphinx extension that keeps Sphinx's own markup out of the pages, so that they stay readable in the repository.

It takes the navigation and the search topics from the manual's index, resolves links into the repository, and fills in
the parts that are generated from the code.
"""

import posixpath
import re
from collections.abc import Iterator
from itertools import groupby
from typing import NamedTuple

from docutils import nodes
from sphinx import addnodes
from sphinx.application import Sphinx
from sphinx.environment import BuildEnvironment
from sphinx.transforms import SphinxTransform

from tests.support.pages import with_generated_parts

INDEX = "docs/README"
HEADING = re.compile(r"(?P<level>###?) (?P<text>.+)")
ENTRY = re.compile(r"- \[(?P<title>.+?)\]\((?P<path>[^)]+)\.md\)(?:: (?P<topics>.+))?")


class Entry(NamedTuple):
    section: str
    title: str
    docname: str
    topics: list[str]


def read_index(environment: BuildEnvironment) -> Iterator[Entry]:
    chapter = section = ""
    for line in (environment.srcdir / f"{INDEX}.md").read_text(encoding="utf-8").splitlines():
        if heading := HEADING.match(line):
            if heading["level"] == "##":
                chapter = section = heading["text"]
            else:
                section = f"{chapter}: {heading['text']}"
        elif entry := ENTRY.match(line):
            docname = posixpath.normpath(posixpath.join(posixpath.dirname(INDEX), entry["path"]))
            topics = entry["topics"].split(", ") if entry["topics"] else []
            yield Entry(section, entry["title"].replace("`", ""), docname, topics)


def add_navigation(app: Sphinx, docname: str, source: list[str]) -> None:
    """Give the home page a table of contents for each section of the index. Sphinx warns about a page in none."""
    if docname != app.config.root_doc:
        return
    lines = ["", "```{toctree}", ":hidden:", f"All pages <{INDEX}>", "```"]
    for section, entries in groupby(read_index(app.env), key=lambda entry: entry.section):
        links = [f"{entry.title} <{entry.docname}>" for entry in entries]
        lines += ["```{toctree}", ":hidden:", f':caption: "{section}"', *links, "```"]
    source[0] += "\n".join(lines)


def add_generated_parts(app: Sphinx, docname: str, source: list[str]) -> None:
    source[0] = with_generated_parts(source[0])


class SearchTopics(SphinxTransform):
    """Puts a page first in a search for one of its topics. Sphinx ignores how often a page uses a word."""

    default_priority = 800  # before Sphinx collects the index entries

    def apply(self) -> None:
        for entry in read_index(self.env):
            if entry.docname == self.env.docname:
                self.document += addnodes.index(entries=[("single", topic, "", "main", None) for topic in entry.topics])


class RepositoryLinks(SphinxTransform):
    """Shows the path of a linked directory, or of Markdown outside the manual. Sphinx copies other linked files."""

    default_priority = 800

    def apply(self) -> None:
        page_directory = (self.env.srcdir / self.env.docname).parent
        for link in list(self.document.findall(addnodes.pending_xref)):
            if link["refdomain"] == "doc":  # a Markdown file that exists
                target = self.env.srcdir / f"{link['reftarget']}.md"
                is_outside_site = link["reftarget"] not in self.env.found_docs
            else:
                target = (page_directory / link["reftarget"]).resolve()
                is_outside_site = target.is_dir()
            if is_outside_site:
                path = nodes.literal(text=str(target.relative_to(self.env.srcdir)))
                link.replace_self([*link.children, nodes.Text(" ("), path, nodes.Text(" in the repository)")])


def setup(app: Sphinx) -> None:
    app.connect("source-read", add_navigation)
    app.connect("source-read", add_generated_parts)
    app.add_transform(SearchTopics)
    app.add_transform(RepositoryLinks)
