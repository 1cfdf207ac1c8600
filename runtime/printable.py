"""Makes text from clients, Pods and users' code safe for a terminal and for a line of a report."""


def printable(text: str) -> str:
    """Escape line breaks, terminal controls, and the surrogates that JSON cannot encode."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text)


def printable_lines(text: str) -> str:
    """Like `printable`, but keep the line feeds and tabs."""
    return "\n".join("\t".join(map(printable, line.split("\t"))) for line in text.split("\n"))
