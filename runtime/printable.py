"""Makes text from clients, Pods and users' code safe for a terminal and for a line of a report."""

import os
import re
from typing import IO

DEFAULT_COLUMNS = 80  # of a terminal that does not report its size
# A command counts as one word. It is quoted, or else follows an indentation or a colon and ends with the line.
_WORD = r"( *)((?:(?<=[ :] )|^)(?:export|kubus|kubectl|sudo|systemctl) .*|(?:`[^`]+`|\S)+)"
_MARGIN = r" *(?:(?:[-*!|✓✗·]|\d+\.|\[[\d/]+\]) +)?"  # the indentation, with a bullet or a number


def printable(text: str) -> str:
    """Escape line breaks, terminal controls, and the surrogates that JSON cannot encode."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text)


def printable_lines(text: str) -> str:
    """Like `printable`, but keep the line feeds and tabs."""
    return "\n".join("\t".join(map(printable, line.split("\t"))) for line in text.split("\n"))


def terminal_columns(stream: IO[str] | None) -> int:
    """Return the width of the terminal to which a stream writes, or 0 if it writes elsewhere."""
    if stream is None or not stream.isatty():
        return 0
    try:
        return os.get_terminal_size(stream.fileno()).columns or DEFAULT_COLUMNS
    except OSError:  # the console of an IDE has no descriptor
        return DEFAULT_COLUMNS


def wrap(text: str, columns: int) -> str:
    """Break long lines between words, and indent the continuations like their line. With 0 columns, change nothing."""
    return "\n".join(_wrap_line(line, columns) if 0 < columns < _width(line) else line for line in text.split("\n"))


def _wrap_line(line: str, columns: int) -> str:
    line = line.expandtabs()
    margin = re.match(_MARGIN, line)[0]  # type: ignore[index]  # the pattern matches any line
    for cells in re.finditer(r"\S  +", line):  # the last cell of a table's row continues in its column
        if _width(line[: cells.end()]) <= columns // 2:
            margin = line[: cells.end()]
    indent = " " * min(_width(margin), columns // 2)
    rows = [margin]
    for gap, word in re.compile(_WORD).findall(line, len(margin)):
        if _width(rows[-1] + gap + word) <= columns or rows == [margin]:
            rows[-1] += gap + word
        else:
            rows.append(word if _width(indent + word) > columns >= _width(word) else indent + word)
    return "\n".join(_pad_to_edges(row, columns) for row in rows)


def _pad_to_edges(row: str, columns: int) -> str:
    """Make the terminal itself break a long command between words.

    A line feed would be copied with the command, whose first half could then act on another cluster.
    """
    padded = ""
    for gap, word in re.findall(r"( *)(\S+)", row):
        room = -_width(padded + gap) % columns
        padded += gap + (" " * room if room < _width(word) <= columns else "") + word
    return padded


def _width(text: str) -> int:
    return len(re.sub(r"\x1b\[[\d;]*\w", "", text))
