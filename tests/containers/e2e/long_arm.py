"""Kubus on ARM, in an emulated aarch64 machine with Debian's own kernel.

No ARM program runs outside that machine, so its packages are only unpacked. The machine has no network device.
KUBUS_MACHINES=DIRECTORY caches the unpacked packages for later runs.
"""

import compileall
import os
import re
import shutil
import subprocess
import sys
import tempfile
import zlib
from pathlib import Path

import pytest

from kubus.cluster.machine.install import PREREQUISITES, packages_of
from tests.support import installed
from tests.support.pages import ROOT
from tests.support.real_tier import need_program

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

SUITE, PYTHON = "bookworm", "3.14"
PACKAGES = (*packages_of(PREREQUISITES), "linux-image-cloud-arm64", "kmod", "procps", "tini")
DISK_MODULES = ("virtio_pci", "virtio_blk", "crc32c_generic", "ext4")
MACHINE_LIMIT_S = 3000  # of the host's time
FILES = {
    "etc/passwd": "root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/nonexistent:/bin/false\n",
    "etc/group": "root:x:0:\nnogroup:x:65534:\n",
    "etc/hosts": "127.0.0.1 localhost guest\n",
    "etc/resolv.conf": "nameserver 192.0.2.1\n",
    "etc/machine-id": "0123456789abcdef0123456789abcdef\n",
    "opt/kubus/pyvenv.cfg": "home = /opt/python/bin\n",
    "opt/kubus/bin/kubus": "#!/opt/kubus/bin/python\nfrom kubus.cli.main import main\nmain()\n",
}
INITRAMFS_SCRIPT = """#!/busybox sh
set -e
/busybox mount -t devtmpfs devtmpfs /dev
for module in /*.ko; do /busybox insmod $module; done
/busybox mount -t ext4 /dev/vda /root
/busybox umount /dev
exec /busybox switch_root /root /usr/bin/tini -- /root/arm_init
"""


def install_wheels(target: Path) -> None:
    """Install Kubus with its extras for ARM, or fail if a dependency would have to be compiled."""
    command = [sys.executable, "-m", "uv", "pip", "install", "--python", sys.executable, "--only-binary=:all:"]
    selection = ["--python-platform=aarch64-manylinux_2_28", f"--python-version={PYTHON}", f"--prefix={target}"]
    installed.run(*command, *selection, "--link-mode=copy", f"{installed.built_wheel()}[kubectl,otel,secretbox]")


def install_python(root: Path) -> None:
    places = [f"--prefix={root}/opt/python", "--relocate-prefix=/opt/python"]
    options = ["--yes", "--quiet", "--channel=conda-forge", "--platform=linux-aarch64", *places]
    installed.run("micromamba", "create", *options, f"python={PYTHON}")


def unpack_debian(root: Path) -> None:
    options = ["--foreign", "--arch=arm64", "--variant=minbase", f"--include={','.join(PACKAGES)}"]
    subprocess.run([need_program("debootstrap"), *options, SUITE, root], check=True, stdout=subprocess.DEVNULL)
    for package in root.glob("var/cache/apt/archives/*.deb"):
        files = subprocess.check_output(["dpkg-deb", "--fsys-tarfile", package])
        subprocess.run(["tar", "--extract", "--keep-directory-symlink", "--directory", root], input=files, check=True)
        package.unlink()
    if (root / "proc").is_symlink():  # debootstrap's choice inside a container
        (root / "proc").unlink()
        (root / "proc").mkdir()


def create_system(root: Path) -> None:
    if cache := os.environ.get("KUBUS_MACHINES"):
        cached = Path(cache, f"{SUITE}-arm64-{zlib.crc32(repr(PACKAGES).encode()):x}")
        if not cached.exists():
            cached.parent.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryDirectory(dir=cache) as partial:
                unpack_debian(Path(partial, "root"))
                Path(partial, "root").rename(cached)
        subprocess.run(["cp", "--archive", cached, root], check=True)
    else:
        unpack_debian(root)
    install_python(root)
    install_wheels(root / "opt/kubus")
    (root / "opt/kubus/bin/python").symlink_to("/opt/python/bin/python3")
    for name, text in FILES.items():
        (root / name).write_text(text)
    for name in ("examples/web.yaml", "tests/containers/machines/arm_init"):
        shutil.copy(ROOT / name, root / "root")
    for directory in ("opt/kubus/lib", f"opt/python/lib/python{PYTHON}"):  # bytecode suits all architectures
        compileall.compile_dir(root / directory, quiet=2, stripdir=str(root), prependdir="/")


def build_initramfs(root: Path, release: str, directory: Path) -> bytes:
    """Return an archive that only loads the drivers of the disk, and then starts the system on it."""
    subprocess.run([need_program("depmod", "kmod"), "--basedir", root, release], check=True)
    options = [f"--dirname={root}", f"--set-version={release}", "--show-depends", "--all"]
    steps = subprocess.check_output([need_program("modprobe", "kmod"), *options, *DISK_MODULES], text=True)
    for name in ("dev", "root"):
        (directory / name).mkdir(parents=True)
    for position, module in enumerate(dict.fromkeys(re.findall(r"^insmod (\S+)", steps, re.M))):
        shutil.copy(module, directory / f"{position:02}.ko")
    shutil.copy(root / "bin/busybox", directory)
    (directory / "init").write_text(INITRAMFS_SCRIPT)
    (directory / "init").chmod(0o755)
    names = "\n".join(path.name for path in directory.iterdir()).encode()
    return subprocess.check_output([need_program("cpio"), "-o", "-H", "newc", "--quiet"], input=names, cwd=directory)


@pytest.fixture(scope="module")
def console(tmp_path_factory) -> str:
    """Run the machine until it has powered off, and return its output."""
    qemu = need_program("qemu-system-aarch64", "qemu-system-arm")
    directory = tmp_path_factory.mktemp("arm")
    root, disk, initramfs = directory / "root", directory / "disk", directory / "initramfs"
    try:
        create_system(root)
        (kernel,) = root.glob("boot/vmlinuz-*")
        initramfs.write_bytes(build_initramfs(root, kernel.name.removeprefix("vmlinuz-"), directory / "early"))
        subprocess.run([need_program("mkfs.ext4", "e2fsprogs"), "-q", "-d", root, disk, "8G"], check=True)
        # The emulated clock counts instructions, so a busy host slows the machine down but causes no timeouts in it.
        machine = "-machine virt -cpu cortex-a72 -accel tcg -icount shift=0 -m 3G -nodefaults -no-reboot"
        devices = f"-display none -serial file:{directory}/console -drive file={disk},if=virtio,format=raw,cache=unsafe"
        system = ["-kernel", kernel, "-initrd", initramfs, "-append", "console=ttyAMA0 quiet panic=-1 mitigations=off"]
        subprocess.run([qemu, *machine.split(), *devices.split(), *system], check=True, timeout=MACHINE_LIMIT_S)
        return (directory / "console").read_text(errors="replace")
    finally:
        shutil.rmtree(root, ignore_errors=True)
        disk.unlink(missing_ok=True)


@pytest.mark.parametrize("step", ["simulated", "containers"])
def test_a_cluster_runs_the_web_example(console, step):
    assert f"step {step}: exit 0" in console, console
