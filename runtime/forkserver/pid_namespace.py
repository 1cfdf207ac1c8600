"""Forking a child into another PID namespace.

setns(2) selects the PID namespace of all future children, and the fork server of a rootless cluster lacks the privilege
to select its own again. An intermediate process therefore forks the child and exits, and the fork server adopts the
child as a subreaper.
"""

import errno
import os
import socket

from kubus.runtime.linux import libc

MAX_REPLY_BYTES = 16


def fork_into(namespace: int) -> int:
    """Like `os.fork`, for the PID namespace that is open as `namespace`. Raises OSError.

    The caller may also adopt other descendants whose parent exits meanwhile, and must reap them.
    """
    parent_end, child_end = socket.socketpair()
    with parent_end, child_end:
        libc.set_child_subreaper(True)
        try:
            intermediate = os.fork()
        except OSError:
            libc.set_child_subreaper(False)
            raise
        if intermediate == 0:
            parent_end.close()
            _fork_and_exit(namespace, child_end)
            # An earlier parent-death signal would be triggered by the exit of the intermediate process.
            child_end.recv(1)
            return 0
        child_end.close()
        os.waitpid(intermediate, 0)
        libc.set_child_subreaper(False)
        parent_end.setblocking(False)  # the child holds the other end, even if the intermediate process was killed
        result = int(parent_end.recv(MAX_REPLY_BYTES) or -errno.ECHILD)
    if result < 0:
        raise OSError(-result, f"cannot fork into the node's PID namespace: {os.strerror(-result)}")
    return result


def _fork_and_exit(namespace: int, reply: socket.socket) -> None:
    """Return only in the new child. The calling process replies with the child's ID or a negative errno, and exits."""
    result = -errno.ECHILD
    try:
        libc.setns(namespace, "of the node's processes", libc.CLONE_NEWPID)
        result = os.fork()
    except OSError as error:
        result = -(error.errno or errno.ECHILD)
    finally:
        if result != 0:
            try:
                reply.sendall(b"%d" % result)
            finally:
                os._exit(0)
