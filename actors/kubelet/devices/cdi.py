"""Resolution of CDI device names (Container Device Interface 1.0), for containerd 1.x or with CDI disabled.

A device driver's spec files list the environment variables, mounts and device nodes to add to a container. Hooks are
not supported here and need containerd 2.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from kubus.actors.kubelet.runtime.runtime import ContainerSpec, Device, Mount, Propagation, RuntimeRejectedError
from kubus.path_checks import is_directory
from kubus.runtime.user_files.documents import LARGE_SETTINGS, read_settings
from kubus.runtime.user_files.files import UserFileError, find_files, log_warning

CDI_SPEC_DIRS = (Path("/etc/cdi"), Path("/var/run/cdi"))  # later directories take precedence
CDI_SUFFIXES = (".json", ".yaml")
_PROPAGATION_BY_MOUNT_OPTION = {"rshared": Propagation.BIDIRECTIONAL, "rslave": Propagation.HOST_TO_CONTAINER}

Edits = Mapping[str, Any]


def apply_cdi_devices(spec: ContainerSpec, folders: Sequence[Path] = CDI_SPEC_DIRS) -> ContainerSpec:
    """Return the container spec with the settings that its CDI devices require. Raises RuntimeRejectedError."""
    edits = list(_container_edits(spec.devices, folders))
    if any(one.get("hooks") for one in edits):
        raise RuntimeRejectedError(f"CDI devices {', '.join(spec.devices)} have hooks, which need containerd 2")
    groups = [group for one in edits for group in one.get("additionalGids") or ()]
    security = replace(spec.security, supplemental_groups=(*spec.security.supplemental_groups, *groups))
    env = [(name, value) for one in edits for name, _, value in (text.partition("=") for text in one.get("env") or ())]
    return replace(
        spec,
        devices=(),
        env=(*spec.env, *env),
        mounts=(*spec.mounts, *(_parse_mount(mount) for one in edits for mount in one.get("mounts") or ())),
        block_devices=(
            *spec.block_devices,
            *(_parse_device_node(node) for one in edits for node in one.get("deviceNodes") or ()),
        ),
        security=security if groups else spec.security,
    )


def _container_edits(names: Iterable[str], directories: Sequence[Path]) -> Iterator[Edits]:
    """Yield the CDI `containerEdits` of each device, and once per spec file the edits that its devices share."""
    known = _load_cdi_devices(directories)
    common: dict[int, Edits] = {}
    missing = [name for name in names if name not in known]
    if missing:
        raise RuntimeRejectedError(f"unresolvable CDI devices {', '.join(missing)}")
    for name in names:
        file, device = known[name]
        if id(file) not in common:
            common[id(file)] = file.get("containerEdits") or {}
            yield common[id(file)]
        yield device.get("containerEdits") or {}


def _load_cdi_devices(directories: Sequence[Path]) -> dict[str, tuple[Edits, Edits]]:
    """Map each CDI device name to its spec file and definition. A name that a directory defines twice is excluded."""
    found: dict[str, tuple[Edits, Edits]] = {}
    for directory in directories:
        here: dict[str, tuple[Edits, Edits]] = {}
        twice = set()
        for file in _load_spec_files(directory):
            for device in file.get("devices") or ():
                name = f"{file['kind']}={device['name']}"
                twice |= {name} & here.keys()
                here[name] = file, device
        found |= here
        for name in twice:
            del found[name]
    return found


def _load_spec_files(folder: Path) -> Iterator[Edits]:
    """Yield the parsed CDI spec files in a directory. An invalid one is logged, and does not affect other devices."""
    for path in find_files(folder, log_warning, CDI_SUFFIXES, recursive=False) if is_directory(folder) else ():
        try:
            yield _read_spec_file(path)
        except (OSError, UserFileError) as error:
            log_warning(f"ignoring an invalid CDI spec file: {error}")


def _read_spec_file(path: Path) -> Edits:
    document = read_settings(path, LARGE_SETTINGS)
    spec = document.value
    if not isinstance(spec, dict) or not isinstance(spec.get("kind"), str):
        raise document.error((), "kind is missing")
    devices = spec.get("devices") or []
    if not isinstance(devices, list) or not all(isinstance(device, dict) and "name" in device for device in devices):
        raise document.error(("devices",), "devices: expected a list of devices with names")
    return spec


def _parse_mount(mount: Edits) -> Mount:
    options = mount.get("options") or ()
    propagation = next(
        (_PROPAGATION_BY_MOUNT_OPTION[option] for option in options if option in _PROPAGATION_BY_MOUNT_OPTION),
        Propagation.PRIVATE,
    )
    return Mount(mount["hostPath"], mount["containerPath"], "ro" in options, propagation)


def _parse_device_node(node: Edits) -> Device:
    return Device(node.get("hostPath") or node["path"], node["path"], node.get("permissions") or "rwm")
