"""The base classes of the exceptions that the Python API raises.

They derive only from `Exception`, so adding them to a class changes no existing handler. In particular, the built-in
`TimeoutError` is an `OSError`: as a base, it would send a missed deadline to every handler for files and sockets.
"""


class KubusError(Exception):
    """The base class of Kubus' exceptions. A wrong argument can also raise a built-in one, such as ValueError.

    An argument that would have no effect, such as `gap_s` without a probe, counts as wrong.
    """


class KubusTimeoutError(KubusError):
    """A call has reached its time limit. What it has started may still take effect."""
