"""A stopped cluster's containers are recognized by their mounts."""

import pytest

from kubus.cluster.purge.containers import container_files
from kubus.runtime.system.mountinfo import parse_mountinfo

UID, OTHER = "0b9d5c1e-7a52-4c3f-9d0e-52f1c8a4b6d7", "f" * 32


def mountinfo(*sources: str):
    return parse_mountinfo(
        "".join(f"90 80 8:1 {source} /target rw - ext4 /dev/sda1 rw\n" for source in ("/", *sources))
    )


@pytest.mark.parametrize("pods", ["/data/nodes/w1/pods", f"/{OTHER}/nodes/w1/pods", "/linked", ""])
def test_a_container_is_named_wherever_the_directory_of_the_pods_is(tmp_path, pods):
    (tmp_path / f"logs/pods/shop_web_{UID}").mkdir(parents=True)
    pod_dirs, hosts = {UID: tmp_path / "pods" / UID}, f"{pods}/{UID}/etc-hosts"
    files = container_files(mountinfo(hosts, f"{pods}/{UID}/containers/app/2"), pod_dirs)
    assert (files.describe(), files.termination_log) == ("shop/web/app", pod_dirs[UID] / "containers/app/2")
    assert container_files(mountinfo(hosts), pod_dirs).describe() == "shop/web"


def test_a_sandbox_is_no_container(tmp_path):
    assert container_files(mountinfo(f"/{OTHER}/sandboxes/{'a' * 64}/resolv.conf"), {UID: tmp_path}) is None
