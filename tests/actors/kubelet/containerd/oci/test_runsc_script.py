"""The network mode of gVisor. Debian's release, which the tests with containers use, shows only one of the two."""

import contextlib
import subprocess
from pathlib import Path
from unittest.mock import Mock

import pytest

from kubus.actors.kubelet.containerd.oci.runsc_script import with_network_mode
from kubus.containerd.handlers import OciRuntimes
from kubus.containerd.installed_runtimes import InstalledRuntime
from kubus.node.errors import RuntimeRejectedError

OLD_RELEASE, CURRENT_RELEASE = b"\0/proc/sys/net/core/rmem_default\0", b"\0"


@pytest.mark.parametrize(
    ("name", "content", "namespaces_have_the_file", "is_refused"),
    [
        ("runsc", OLD_RELEASE, True, True),
        ("runsc", OLD_RELEASE, False, False),
        ("runsc", CURRENT_RELEASE, True, False),
        ("nvidia", OLD_RELEASE, True, False),
    ],
)
def test_only_an_old_release_on_a_current_kernel_is_refused(
    tmp_path: Path, monkeypatch, name, content, namespaces_have_the_file, is_refused
):
    (tmp_path / name).write_bytes(content)
    monkeypatch.setattr(subprocess, "run", Mock(return_value=Mock(returncode=int(not namespaces_have_the_file))))
    runtime = with_network_mode(InstalledRuntime(name, str(tmp_path / name)))
    with pytest.raises(RuntimeRejectedError, match="isolate less") if is_refused else contextlib.nullcontext():
        OciRuntimes((), "", installed=(runtime,)).check_available(name)
