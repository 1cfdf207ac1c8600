"""Memory that a process has freed goes back to the kernel."""

import platform

import psutil
import pytest

from kubus.runtime.linux import libc

BLOCK_BYTES, BLOCKS = 64 << 10, 512  # malloc takes blocks of this size from the heap


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc keeps such pages")
def test_free_pages_between_used_ones_are_released():
    blocks = [b"x" * BLOCK_BYTES for _ in range(BLOCKS)]
    del blocks[::2]
    before = psutil.Process().memory_info().rss
    libc.release_free_memory()
    assert before - psutil.Process().memory_info().rss > BLOCK_BYTES * BLOCKS / 4
