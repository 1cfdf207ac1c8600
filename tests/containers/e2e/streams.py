"""Runs kubectl's streaming commands in a terminal or in the background."""

import contextlib
import fcntl
import os
import pty
import select
import struct
import subprocess
import termios
import time
from collections.abc import Iterator

from tests.support.cluster import Cluster

TOOLBOX = "kubus.local/toolbox:latest"


@contextlib.contextmanager
def background(cluster: Cluster, *command: str, **options) -> Iterator[subprocess.Popen]:
    process = subprocess.Popen(cluster.inside(list(command)), env=cluster.environment(), **options)
    try:
        yield process
    finally:
        process.kill()
        process.wait()
        for stream in (process.stdin, process.stdout):
            if stream is not None:
                stream.close()


class Terminal:
    """A command that runs on a pseudo-terminal."""

    def __init__(self, cluster: Cluster, *command: str, rows: int, columns: int):
        self._master, slave = pty.openpty()
        self.resize(rows, columns)
        self.process = subprocess.Popen(
            cluster.inside(list(command)), env=cluster.environment(), stdin=slave, stdout=slave, stderr=slave,
            start_new_session=True, preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),
        )  # fmt: skip
        os.close(slave)
        self.text = b""

    def resize(self, rows: int, columns: int) -> None:
        fcntl.ioctl(self._master, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    def type(self, text: bytes) -> None:
        os.write(self._master, text)

    def has_size(self, size: str) -> bool:
        """Query the remote shell for its terminal size, which is sent on a separate stream."""
        self.text = b""
        self.type(b"stty size; echo do''ne\n")
        self.until(b"done\r\n")
        return f"{size}\r\n".encode() in self.text

    def until(self, text: bytes, limit_s: float = 15.0) -> None:
        deadline = time.monotonic() + limit_s
        while text not in self.text:
            left_s = deadline - time.monotonic()
            assert left_s > 0, self.text
            if select.select([self._master], [], [], left_s)[0]:
                try:
                    self.text += os.read(self._master, 4096)
                except OSError:
                    assert text in self.text, self.text

    def close(self) -> int:
        try:
            return self.process.wait(15)
        finally:
            self.process.kill()
            os.close(self._master)
