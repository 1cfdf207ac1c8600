"""Keeps a forked child alive on macOS, whose system libraries may crash in a process that has forked without exec.

Name resolution, proxy lookups and setproctitle all use those libraries. So there, a child replaces itself with a new
interpreter before it does any work. It starts more slowly, and shares no memory with its parent.
"""

import importlib
import os
import sys
from collections.abc import Callable, Collection
from typing import Any, NoReturn, get_type_hints

import msgspec

IS_FORK_SAFE = sys.platform != "darwin"
# The arguments are the title, the descriptor of the call, and the module search path.
BOOTSTRAP = f"import sys; sys.path[:] = sys.argv[3:]; from {__name__} import resume; resume(int(sys.argv[2]))"


def continue_child[*Arguments](
    title: str, descriptors: Collection[int], function: Callable[[*Arguments], int], *arguments: *Arguments
) -> int:
    """Call a module's function in a newly forked child, which must then exit with the result.

    Where the process is replaced, this does not return. The function then inherits only `descriptors` and the standard
    streams, and its arguments are encoded and decoded according to its annotations.
    """
    if not IS_FORK_SAFE:
        _replace_process(title, descriptors, (function.__module__, function.__name__, arguments, list(descriptors)))
    return function(*arguments)


def _replace_process(title: str, descriptors: Collection[int], call: tuple[object, ...]) -> NoReturn:
    import tempfile

    with tempfile.TemporaryFile() as file:
        file.write(msgspec.msgpack.encode(call, enc_hook=os.fspath))
        file.flush()
        for descriptor in (file.fileno(), *descriptors):
            os.set_inheritable(descriptor, True)
        os.execv(sys.executable, [sys.executable, "-P", "-c", BOOTSTRAP, title, str(file.fileno()), *sys.path])


def resume(call_descriptor: int) -> NoReturn:
    """Make the call that `continue_child` has written."""
    with open(call_descriptor, "rb") as file:
        file.seek(0)
        module, name, values, descriptors = msgspec.msgpack.decode(file.read())
    for descriptor in descriptors:
        os.set_inheritable(descriptor, False)
    function = getattr(importlib.import_module(module), name)
    arguments: list[Any] = [
        msgspec.convert(value, annotation, dec_hook=lambda path_type, text: path_type(text))
        for value, annotation in zip(values, get_type_hints(function).values(), strict=False)
    ]
    os._exit(function(*arguments))  # as a forked child does, without waiting for threads


def set_title(title: str) -> None:
    """Set the name that `ps` shows. On macOS, even the import of setproctitle initializes the system's frameworks."""
    if IS_FORK_SAFE:
        from setproctitle import setproctitle

        setproctitle(title)
