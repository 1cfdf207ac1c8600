"""Process information from the operating system."""

import os
import sys
import time

import pytest

from kubus.runtime.supervisor import process


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports it")
def test_cpu_time_grows_with_work():
    before, began_s = process.cpu_time(os.getpid()), time.process_time()
    while time.process_time() - began_s < 0.05:
        pass
    after = process.cpu_time(os.getpid())
    assert before is not None and after is not None
    assert after.ran_s > before.ran_s and after.waited_s >= before.waited_s


def test_missing_process_has_no_data():
    assert process.cpu_time(0) is None
