"""Reproducible archives of the built-in images, built without a registry or Docker.

`kubus.local/pause:1` holds a Pod's namespaces open. It is a program of about 200 bytes that reaps orphans when it is
PID 1 of a shared process namespace, and exits on SIGTERM. `kubus.local/toolbox:latest` is a static busybox with a link
for each applet.

Each archive is both an OCI image layout and a `docker save` archive, so `ctr`, `docker` and `podman` can read it. The
layer is uncompressed, because compressor output varies by version and a local import gains nothing from it.
"""

import hashlib
import io
import json
import struct
import subprocess
import tarfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from kubus.node.images.image_names import PAUSE_IMAGE
from kubus.runtime.system.architecture import go_architecture

TOOLBOX_IMAGE = "kubus.local/toolbox:latest"
FIXED_TIMESTAMP = "1970-01-01T00:00:00Z"  # used for all timestamps, so that equal content gives equal digests
MANIFEST_MEDIA_TYPE = "application/vnd.oci.image.manifest.v1+json"
CONFIG_MEDIA_TYPE = "application/vnd.oci.image.config.v1+json"
LAYER_MEDIA_TYPE = "application/vnd.oci.image.layer.v1.tar"
APPLETS_TIMEOUT_S = 60.0  # for `busybox --list` on a cold, slow disk


class ArchiveError(Exception):
    """An image archive cannot be built or read."""


@dataclass(frozen=True, slots=True)
class LayerEntry:
    """An entry of a layer: a regular file, a symbolic link, or a directory if both `content` and `link` are None."""

    content: bytes | None = None
    link: str | None = None
    mode: int = 0o755


@dataclass(frozen=True, slots=True)
class Blob:
    """A layer, config or manifest of an image, identified by its digest."""

    media_type: str
    digest: str
    size: int

    @property
    def path(self) -> str:
        return f"blobs/{self.digest.replace(':', '/')}"

    def descriptor(self) -> dict[str, object]:
        return {"mediaType": self.media_type, "digest": self.digest, "size": self.size}


@dataclass(frozen=True, slots=True)
class ImageDescription:
    name: str
    machine: str  # the output of `uname -m`
    files: Mapping[str, LayerEntry]
    entrypoint: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    env: tuple[str, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict)


def build_image_archive(description: ImageDescription) -> bytes:
    """Return the archive of an image with one layer."""
    content = build_tar(description.files)
    layer = Blob(LAYER_MEDIA_TYPE, _sha256(content), len(content))
    files = metadata_files(
        description.name, go_architecture(description.machine), _image_config(description, layer.digest), [layer]
    )
    return build_tar(files | {layer.path: LayerEntry(content, mode=0o644)})


def metadata_files(name: str, architecture: str, config: bytes, layers: Sequence[Blob]) -> dict[str, LayerEntry]:
    """Return the metadata files of an image archive, which is everything except the layers."""
    config_blob = Blob(CONFIG_MEDIA_TYPE, _sha256(config), len(config))
    manifest = encode_canonical_json(
        {
            "schemaVersion": 2,
            "mediaType": MANIFEST_MEDIA_TYPE,
            "config": config_blob.descriptor(),
            "layers": [layer.descriptor() for layer in layers],
        }
    )
    manifest_blob = Blob(MANIFEST_MEDIA_TYPE, _sha256(manifest), len(manifest))
    index = {
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.index.v1+json",
        "manifests": [
            {
                **manifest_blob.descriptor(),
                "annotations": {
                    "io.containerd.image.name": name,
                    "org.opencontainers.image.ref.name": name.rpartition(":")[2],
                },
                "platform": {"architecture": architecture, "os": "linux"},
            }
        ],
    }
    saved = [{"Config": config_blob.path, "RepoTags": [name], "Layers": [layer.path for layer in layers]}]
    contents = {
        config_blob.path: config,
        manifest_blob.path: manifest,
        "index.json": encode_canonical_json(index),
        "manifest.json": encode_canonical_json(saved),
        "oci-layout": b'{"imageLayoutVersion":"1.0.0"}',
    }
    return {path: LayerEntry(content, mode=0o644) for path, content in contents.items()}


def _image_config(description: ImageDescription, layer_digest: str) -> bytes:
    run: dict[str, object] = {"Env": list(description.env), "WorkingDir": "/"}
    if description.entrypoint:
        run["Entrypoint"] = list(description.entrypoint)
    if description.command:
        run["Cmd"] = list(description.command)
    if description.labels:
        run["Labels"] = dict(description.labels)
    return encode_canonical_json(
        {
            "architecture": go_architecture(description.machine),
            "os": "linux",
            "created": FIXED_TIMESTAMP,
            "config": run,
            "rootfs": {"type": "layers", "diff_ids": [layer_digest]},
            "history": [{"created": FIXED_TIMESTAMP, "created_by": "kubus"}],
        }
    )


def _sha256(content: bytes) -> str:
    return "sha256:" + hashlib.sha256(content).hexdigest()


def encode_canonical_json(value: object) -> bytes:
    return json.dumps(value, sort_keys=True, separators=(",", ":")).encode()


def build_tar(files: Mapping[str, LayerEntry]) -> bytes:
    """Return a reproducible tar archive: sorted by name, owned by root and dated 1970."""
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w", format=tarfile.USTAR_FORMAT) as archive:
        for name in sorted(_paths_with_parent_dirs(files)):
            entry = files.get(name, LayerEntry())
            info = tarfile.TarInfo(name)
            info.mode = entry.mode
            if entry.link is not None:
                info.type, info.linkname = tarfile.SYMTYPE, entry.link
            elif entry.content is None:
                info.type = tarfile.DIRTYPE
            else:
                info.size = len(entry.content)
            archive.addfile(info, io.BytesIO(entry.content) if entry.content is not None else None)
    return output.getvalue()


def _paths_with_parent_dirs(files: Iterable[str]) -> set[str]:
    names = set(files)
    for name in files:
        names |= {str(parent) for parent in Path(name).parents if str(parent) != "."}
    return names


# -- the pause program ------------------------------------------------------------------------------------------------

_ELF_BASE_ADDRESS = 0x400000
_ELF_HEADERS_BYTES = 64 + 56  # the ELF header and one program header
_PAUSE_SIGNAL_MASK = 1 << (2 - 1) | 1 << (15 - 1) | 1 << (17 - 1)  # SIGINT, SIGTERM, SIGCHLD

# The signals are blocked and received with sigtimedwait, which works for PID 1 without a handler. The system call
# numbers are for Linux x86-64. The signal set follows the code.
_PAUSE_X86_64 = bytes.fromhex(
    "b80e000000"  # mov eax, 14            rt_sigprocmask(
    "31ff"  # xor edi, edi                   SIG_BLOCK,
    "488d354f000000"  # lea rsi, [rip+79]    &signals,
    "31d2"  # xor edx, edx                   NULL,
    "41ba08000000"  # mov r10d, 8            8)
    "0f05"  # syscall
    "b880000000"  # wait: mov eax, 128     rt_sigtimedwait(
    "488d3d39000000"  # lea rdi, [rip+57]    &signals,
    "31f6"  # xor esi, esi                   NULL,
    "31d2"  # xor edx, edx                   NULL,
    "41ba08000000"  # mov r10d, 8            8)
    "0f05"  # syscall
    "83f811"  # cmp eax, 17                SIGCHLD?
    "740d"  # je reap
    "85c0"  # test eax, eax                interrupted?
    "78df"  # js wait
    "31ff"  # xor edi, edi                 exit_group(0)
    "b8e7000000"  # mov eax, 231
    "0f05"  # syscall
    "b83d000000"  # reap: mov eax, 61      wait4(
    "4883cfff"  # or rdi, -1                 -1,
    "31f6"  # xor esi, esi                   NULL,
    "ba01000000"  # mov edx, 1               WNOHANG,
    "4531d2"  # xor r10d, r10d               NULL)
    "0f05"  # syscall
    "85c0"  # test eax, eax                one more?
    "7fe7"  # jg reap
    "ebbb"  # jmp wait
)

# For other architectures. The shell's `wait` reaps orphans, and a trap interrupts it immediately.
_PAUSE_SCRIPT = "trap 'kill $!; exit 0' TERM INT; sleep 2147483647 & wait $!"


def build_pause_executable() -> bytes:
    """Return the pause program as a static x86-64 ELF executable."""
    image = _PAUSE_X86_64 + struct.pack("<Q", _PAUSE_SIGNAL_MASK)
    size = _ELF_HEADERS_BYTES + len(image)
    ident = b"\x7fELF" + bytes([2, 1, 1]) + bytes(9)
    header = struct.pack(
        "<HHIQQQIHHHHHH", 2, 62, 1, _ELF_BASE_ADDRESS + _ELF_HEADERS_BYTES, 64, 0, 0, 64, 56, 1, 64, 0, 0
    )
    program = struct.pack("<IIQQQQQQ", 1, 5, 0, _ELF_BASE_ADDRESS, _ELF_BASE_ADDRESS, size, size, 0x1000)
    return ident + header + program + image


def _mount_point_dirs(*names: str) -> dict[str, LayerEntry]:
    """Return the standard mount point directories for an image, so that containers need not create them at startup."""
    return {name: LayerEntry() for name in ("dev", "proc", "sys")} | {
        name: LayerEntry(b"", mode=0o644) for name in names
    }


def pause_image(machine: str, busybox: bytes | None) -> ImageDescription:
    """Describe the pause image. Only architectures other than x86-64 need busybox."""
    if machine == "x86_64":
        pause = {"pause": LayerEntry(build_pause_executable()), **_mount_point_dirs("etc/resolv.conf")}
        return ImageDescription(PAUSE_IMAGE, machine, pause, entrypoint=("/pause",))
    if busybox is None:
        raise ArchiveError(f"the pause image for {machine} requires a static busybox, but none was found")
    files = {
        "bin/busybox": LayerEntry(busybox),
        "bin/sh": LayerEntry(link="busybox"),
        "bin/sleep": LayerEntry(link="busybox"),
    }
    files |= _mount_point_dirs("etc/resolv.conf")
    return ImageDescription(
        PAUSE_IMAGE, machine, files, entrypoint=("/bin/sh", "-c", _PAUSE_SCRIPT), env=_DEFAULT_PATH_ENV
    )


_DEFAULT_PATH_ENV = ("PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",)
_ETC_PASSWD = b"root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/nonexistent:/bin/false\n"
_ETC_GROUP = b"root:x:0:\nnogroup:x:65534:\n"
# With Debian's static busybox, name lookups follow this order.
_ETC_NSSWITCH_CONF = b"hosts: files dns\n"


def toolbox_image(machine: str, busybox: bytes, applets: Iterable[str]) -> ImageDescription:
    """Describe the toolbox image: busybox, a link for each applet, and the usual directories."""
    files = {"bin/busybox": LayerEntry(busybox)}
    for applet in applets:
        if "/" not in applet and applet not in ("", "busybox"):
            files[f"bin/{applet}"] = LayerEntry(link="busybox")
    files |= {
        "etc/passwd": LayerEntry(_ETC_PASSWD, mode=0o644),
        "etc/group": LayerEntry(_ETC_GROUP, mode=0o644),
        "etc/nsswitch.conf": LayerEntry(_ETC_NSSWITCH_CONF, mode=0o644),
        "root": LayerEntry(mode=0o700),
        "tmp": LayerEntry(mode=0o1777),
        "usr/bin": LayerEntry(),
        "var/run": LayerEntry(),
        "www": LayerEntry(),
        **_mount_point_dirs("etc/hostname", "etc/hosts", "etc/resolv.conf"),
    }
    return ImageDescription(TOOLBOX_IMAGE, machine, files, command=("/bin/sh",), env=_DEFAULT_PATH_ENV)


def list_busybox_applets(busybox: Path) -> list[str]:
    """Return the applets of a busybox binary."""
    result = subprocess.run([busybox, "--list"], capture_output=True, text=True, timeout=APPLETS_TIMEOUT_S, check=True)
    return result.stdout.split()
