"""Detection of the machine's capacity and system information at kubelet startup.

Works on any system that psutil supports. Unavailable values are left empty.
"""

import os
import platform
import shutil
from collections.abc import Mapping
from pathlib import Path

import psutil

from kubus.actors.kubelet.node.node import Machine, reserved_resources
from kubus.api import features
from kubus.api.config import KubeletConfig
from kubus.api.machine.data_dir_location import MACHINE_ID
from kubus.api.machine.own_address import ipv6_on_same_interface, own_address
from kubus.api.quantity import format_quantity
from kubus.node.machine import read_text_or_empty
from kubus.node.standard_paths import MACHINE_NETWORK_NAMESPACE
from kubus.path_checks import is_directory
from kubus.runtime.system.user_namespace import is_in_user_namespace

PRODUCT_UUID = Path("/sys/class/dmi/id/product_uuid")
APPARMOR_ENABLED_PATH = Path("/sys/module/apparmor/parameters/enabled")
HUGEPAGES_SYSFS_DIR = Path("/sys/kernel/mm/hugepages")
OFFLINE_ADDRESS = "192.0.2.1"  # of simulated nodes on a machine without a network; reserved by RFC 5737


def detect_machine(
    node_fs: Path, config: KubeletConfig, overrides: Mapping[str, str], address: str = "", *, dual_stack: bool = False
) -> Machine:
    """Detect this machine's capacity and addresses. `overrides` replace the detected capacity."""
    address = address or own_address()
    disk_bytes, is_decimal = shutil.disk_usage(node_fs).total, features.enabled("DecimalEphemeralStorage")
    capacity = {
        "cpu": str(psutil.cpu_count() or 1),
        "memory": f"{psutil.virtual_memory().total // 1024}Ki",
        "ephemeral-storage": format_quantity(disk_bytes) if is_decimal else f"{disk_bytes // 1024}Ki",
        "pods": str(config.max_pods),
    }
    capacity |= _hugepages_capacity() | dict(overrides)
    return Machine(
        capacity=capacity,
        reserved=reserved_resources(capacity, config.system_reserved, config.eviction_hard),
        addresses=node_addresses(address, dual_stack=dual_stack),
        info=system_info(),
        swap_bytes=psutil.swap_memory().total,
        is_in_user_namespace=is_in_user_namespace(),
        os=platform.system().lower(),
    )


def node_addresses(address: str, *, dual_stack: bool) -> list[str]:
    """Return an IPv4 address and, in a dual-stack cluster, the IPv6 address of the same interface."""
    return [address, *filter(None, [ipv6_on_same_interface(address) if dual_stack else ""])]


def simulated_address(config: KubeletConfig) -> str:
    """Return the machine's address. Loopback is not valid for an endpoint or a load balancer, and so is avoided."""
    address, listens = own_address(), config.port is not None
    return OFFLINE_ADDRESS if address.startswith("127.") and not listens else address


def simulated_machine(max_pods: int, overrides: Mapping[str, str], address: str) -> Machine:
    """Return the default capacity and system information of a simulated node."""
    capacity = {"cpu": "32", "memory": "64Gi", "ephemeral-storage": "100Gi", "pods": str(max_pods)}
    info = system_info() | {"osImage": "Kubus simulated node"}
    return Machine(capacity | dict(overrides), addresses=[address], info=info)


def has_apparmor() -> bool:
    return read_text_or_empty(APPARMOR_ENABLED_PATH) == "Y"


def system_info() -> dict[str, str]:
    machine_id = read_text_or_empty(MACHINE_ID)
    shares_hardware = os.path.exists(MACHINE_NETWORK_NAMESPACE)  # only a node with its own namespaces has this file
    return {
        "machineID": machine_id,
        "systemUUID": (not shares_hardware and read_text_or_empty(PRODUCT_UUID)) or machine_id,
        "bootID": read_text_or_empty(Path("/proc/sys/kernel/random/boot_id")),
        "kernelVersion": platform.release(),
        "osImage": _os_image(),
    }


def _os_image() -> str:
    try:
        return platform.freedesktop_os_release().get("PRETTY_NAME", platform.system())
    except OSError:
        return platform.platform(terse=True)


def _hugepages_capacity() -> dict[str, str]:
    """Return the capacity of preallocated huge pages, by page size."""
    found = {}
    if is_directory(HUGEPAGES_SYSFS_DIR):
        for size in HUGEPAGES_SYSFS_DIR.iterdir():
            kib = size.name.removeprefix("hugepages-").removesuffix("kB")
            count = read_text_or_empty(size / "nr_hugepages")
            if kib.isdigit() and count.isdigit():
                name = "hugepages-" + format_quantity(int(kib) * 1024, binary=True)
                found[name] = format_quantity(int(kib) * 1024 * int(count), binary=True)
    return found
