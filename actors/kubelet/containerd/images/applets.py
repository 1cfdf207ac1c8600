"""Renaming an applet inside a busybox binary, so that a wrapper script can replace it.

The busybox shell prefers applets over PATH. The applet is therefore renamed in the binary's name table, keeping the
length and sort order, and a script with the old name calls it.
"""

from collections.abc import Sequence


def with_applet_renamed(busybox: bytes, applets: Sequence[str], applet: bytes, other: bytes) -> bytes | None:
    """Return the busybox binary with an applet renamed, or None if the name table is not as expected."""
    at = applets.index(applet.decode()) if applet.decode() in applets else 0
    if not 0 < at < len(applets) - 1:
        return None
    before, after = applets[at - 1].encode(), applets[at + 1].encode()
    table = b"\0".join((before, applet, after)) + b"\0"
    if busybox.count(table) != 1 or not before < other < after:
        return None
    return busybox.replace(table, b"\0".join((before, other, after)) + b"\0")
