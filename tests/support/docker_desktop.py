"""Imitates a laptop with Docker Desktop, for the tests of `kubus up --provider docker`.

The daemon has its own network and mount namespaces, and no route out. The laptop is another network namespace, with a
home directory that the daemon cannot see. It reaches the daemon only through its socket and the published ports. Its
commands run as an ordinary user, with the calls hidden that only Linux has.

KUBUS_TEST_NODE_CACHE names a directory that keeps the base image and the daemon's images for later runs. With it,
KUBUS_NODE_IMAGE can name one of those images, which saves a build after a change to the host's code.
"""

import contextlib
import fcntl
import http.client
import itertools
import json
import os
import pwd
import selectors
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from kubus.cluster.provider import node_image
from kubus.cluster.provider.resources import KERNEL_MODULES
from kubus.harness import network
from kubus.harness.network import Namespace
from kubus.runtime.linux import libc
from tests import releases
from tests.support import installed
from tests.support.docker_daemon import DockerDaemon
from tests.support.ordinary_user import isolate_mounts
from tests.support.pages import ROOT
from tests.support.polling import eventually
from tests.support.real_tier import need_program

BASE_IMAGE = "tests.local/python:3.14-trixie"
BASE_ARCHIVE = "python-3.14-trixie.tar"
USER = pwd.getpwnam("nobody")
LIMIT_S = 900.0  # for one command, which may build the node image
FORWARD_INTERVAL_S = 0.2
BUILT_RELEASES = ("0.7.0", "0.8.0", "0.9.0", "1.1.0")  # the tests of upgrades build their node images
IMITATED_MACOS = Path(__file__).parent / "imitated_macos"

# Runs in the new system. It downloads what the Dockerfile installs, and makes those files the only sources of apt and
# pip. A throwaway overlay has the programs that this needs, so the base image stays minimal. The images of earlier
# releases use Debian's own Python.
DOWNLOAD_SCRIPT = """
apt-get update -qq
apt-get install -qq --download-only --no-install-recommends $PACKAGES python3-venv
cp /var/cache/apt/archives/*.deb /mirror/
apt-get install -qq --no-install-recommends python3-pip apt-utils >/dev/null
download="download --quiet --cert /mirror/ca.crt --dest /mirror"
pip --python /usr/local/bin/python3.14 $download --requirement /mirror/requirements.txt
pip $download --requirement /mirror/requirements.txt
xargs -r -d '\\n' -n 1 pip $download </mirror/earlier.txt
cd /mirror && apt-ftparchive packages . >Packages
"""
OVERLAY_SCRIPT = """
mkdir upper work merged
mount -t overlay overlay -o lowerdir=root,upperdir=upper,workdir=work merged
mount --bind root/mirror merged/mirror && mount --rbind /dev merged/dev && mount -t proc proc merged/proc
cp --remove-destination /etc/resolv.conf /etc/hosts merged/etc/
exec env -i PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive PACKAGES="$1" chroot merged sh -ec "$2"
"""


def requirements_of_earlier_images() -> list[str]:
    """Return what the node images of earlier releases need besides the libraries of today's image."""
    pins = [Requirement(line) for line in node_image.requirements()]
    versions = {canonicalize_name(pin.name): next(iter(pin.specifier)).version for pin in pins}

    def is_met(wanted: Requirement) -> bool:
        version = versions.get(canonicalize_name(wanted.name))
        return version is not None and version in wanted.specifier

    lines = {line for release in BUILT_RELEASES for line in releases.requirements(release)}
    return sorted(line for line in lines if not is_met(Requirement(line)))


def copy_python(root: Path) -> None:
    """Put Python where the image python:3.14 has it, and also without bytecode."""
    prefix = subprocess.check_output([ROOT / ".ci/python-prefix"], text=True).strip()
    ignored = shutil.ignore_patterns("__pycache__")
    shutil.copytree(f"{prefix}/lib", root / "usr/local/lib", symlinks=True, ignore=ignored, dirs_exist_ok=True)
    shutil.copy(f"{prefix}/bin/python3.14", root / "usr/local/bin")
    (root / "etc/ld.so.conf.d/libc.conf").unlink()  # or Debian's programs would load this Python's libraries


def write_base_image(archive: Path) -> None:
    """Write Debian 13 with Python and with a local mirror for apt and pip, as a company without internet would."""
    need_program("debootstrap")
    with tempfile.TemporaryDirectory(dir=archive.parent) as work:
        root = Path(work, "root")
        # It mounts /proc in the new system, and leaves that mount behind if it is killed.
        debootstrap = ["unshare", "--mount", "debootstrap", "--variant=minbase", "trixie", str(root)]
        subprocess.run(debootstrap, check=True, stdout=subprocess.DEVNULL)
        for package in root.glob("var/cache/apt/archives/*.deb"):
            package.unlink()
        copy_python(root)
        (root / "mirror").mkdir()
        (root / "mirror/requirements.txt").write_text("\n".join(node_image.requirements()))
        (root / "mirror/earlier.txt").write_text("\n".join(requirements_of_earlier_images()))
        shutil.copy("/etc/ssl/certs/ca-certificates.crt", root / "mirror/ca.crt")
        script = ["sh", "-ec", OVERLAY_SCRIPT, "sh", " ".join(node_image.PACKAGES), DOWNLOAD_SCRIPT]
        subprocess.run(["unshare", "--mount", "--pid", "--fork", *script], cwd=work, check=True)
        (root / "etc/apt/sources.list").write_text("deb [trusted=yes] file:/mirror ./\n")
        (root / "etc/pip.conf").write_text("[global]\nno-index = true\nfind-links = /mirror\n")
        subprocess.run(["tar", "--create", "--file", f"{work}/base.tar", "--directory", root, "."], check=True)
        Path(work, "base.tar").rename(archive)


class DesktopDaemon(DockerDaemon):
    """A daemon in a mount namespace in which the directory `hidden` is empty."""

    def __init__(self, namespace: Namespace, cache: Path, hidden: Path):
        super().__init__(namespace, has_bridge=True)
        self.directory.chmod(0o755)
        self.extra_settings = {"data-root": str(cache / "data"), "group": str(USER.pw_gid), "features": {}}
        script = 'mount -t tmpfs tmpfs "$0" && mount --make-rshared / && echo && exec cat'
        pipe = subprocess.PIPE
        self._holder = subprocess.Popen(["unshare", "--mount", "sh", "-c", script, hidden], stdin=pipe, stdout=pipe)
        assert self._holder.stdout and self._holder.stdout.readline()

    def inside(self, command: list[str]) -> list[str]:
        return ["nsenter", f"--net={self.namespace.path}", f"--mount=/proc/{self._holder.pid}/ns/mnt", *command]

    def remove(self) -> None:
        try:
            if self._processes:
                self.keep_only_images()
        finally:
            super().remove()
            self._holder.communicate()

    def keep_only_images(self) -> None:
        self.run("rm", "--force", "--volumes", *self.run("ps", "--all", "--quiet").split(), check=False)
        self.run("volume", "rm", *self.run("volume", "ls", "--quiet").split(), check=False)
        self.run("network", "prune", "--force", check=False)

    def published_ports(self) -> set[int]:
        connection = http.client.HTTPConnection("docker")
        with socket.socket(socket.AF_UNIX) as connection.sock:
            connection.sock.connect(str(self.socket))
            connection.request("GET", "/containers/json")
            ports = [port for container in json.load(connection.getresponse()) for port in container["Ports"] or ()]
        return {port["PublicPort"] for port in ports if "PublicPort" in port and port["Type"] == "tcp"}


def socket_in(namespace: Namespace) -> socket.socket:
    def create() -> socket.socket:
        with namespace.path.open() as file:
            libc.setns(file.fileno(), file.name)
        return socket.socket()

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(create).result()


class PortForwarder(threading.Thread):
    """Serves the daemon's published TCP ports at 127.0.0.1 of the laptop."""

    def __init__(self, daemon: DesktopDaemon, laptop: Namespace):
        super().__init__(daemon=True)
        self._docker, self._laptop = daemon, laptop
        self.stopping = threading.Event()

    def run(self) -> None:
        listeners: dict[int, socket.socket] = {}
        with selectors.DefaultSelector() as selector:
            while not self.stopping.is_set():
                try:
                    ports = self._docker.published_ports()
                except OSError, http.client.HTTPException:  # the daemon is restarting
                    ports = set()
                for port in listeners.keys() - ports:
                    selector.unregister(listeners[port])
                    listeners.pop(port).close()
                for port in ports - listeners.keys():
                    listener = listeners[port] = socket_in(self._laptop)
                    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                    listener.bind(("127.0.0.1", port))
                    listener.listen()
                    selector.register(listener, selectors.EVENT_READ, port)
                for key, _ in selector.select(FORWARD_INTERVAL_S):
                    client = listeners[key.data].accept()[0]
                    threading.Thread(target=self._forward, args=(client, key.data), daemon=True).start()
        for listener in listeners.values():
            listener.close()

    def _forward(self, client: socket.socket, port: int) -> None:
        with client, socket_in(self._docker.namespace) as server, selectors.DefaultSelector() as selector:
            selector.register(client, selectors.EVENT_READ, server)
            selector.register(server, selectors.EVENT_READ, client)
            with contextlib.suppress(OSError):  # either side may reset the connection
                server.connect(("127.0.0.1", port))
                while True:
                    key: Any = selector.select()[0][0]
                    if not (data := key.fileobj.recv(65536)):
                        return
                    key.data.sendall(data)


class Laptop:
    """The user's shell. `home` is its working directory."""

    def __init__(self, namespace: Namespace, home: Path, docker: DesktopDaemon, mounts: str):
        self._enter_mounts = ["sh", "-c", f'exec nsenter --mount={mounts} env -C "$PWD" "$@"', "sh"]
        self.namespace, self.home, self.docker = namespace, home, docker
        self.variables = docker.environment({"PATH": installed.search_path()}) | {
            "HOME": str(home),
            "DOCKER_CONFIG": str(home / ".docker"),
            "PYTHONPATH": str(IMITATED_MACOS),
            "LANG": "C.UTF-8",
            "KUBUS_IMAGE_CACHE": "off",  # its volume would pass images from one test to the next
            node_image.BASE_IMAGE_VARIABLE: BASE_IMAGE,
            node_image.IMAGE_VARIABLE: os.environ.get(node_image.IMAGE_VARIABLE, ""),
        }

    def environment(self) -> dict[str, str]:
        return dict(self.variables)

    def inside(self, command: list[str]) -> list[str]:
        user = ["setpriv", f"--reuid={USER.pw_uid}", f"--regid={USER.pw_gid}", "--clear-groups"]
        return self.namespace.inside([*self._enter_mounts, *user, *command])

    def publish_sources(self) -> str:
        """Commit the sources to a git repository, fill a local package index, and return the requirement for Kubus."""
        sources, index = self.home / "repository", self.home / "index"
        shutil.copytree(installed.copy_sources(), sources, symlinks=True)
        wanted = (*node_image.requirements(), "pip", "setuptools", "pytest")
        installed.run(*installed.PIP, "wheel", "--quiet", "--wheel-dir", index, *wanted)
        installed.run("chown", "--recursive", "--no-dereference", str(USER.pw_uid), sources, index)
        identity = "-c user.name=test -c user.email=test@example.com"
        self.type(f"cd repository; git init -q; git add .; git {identity} commit -qm Sources")
        self.variables |= {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(index)}
        return f"kubus[kubectl] @ git+file://{sources}"

    def install_with_uv(self, requirement: str) -> None:
        """Make that installation the only one on the PATH. Its environment also provides Python, pytest and kubectl."""
        self.variables |= {"UV_TOOL_DIR": str(self.home / "uv"), "UV_PYTHON_DOWNLOADS": "never"}
        options = f"--python {Path(sys.executable).resolve()} --no-index --find-links index --with pytest"
        self.type(f"{sys.executable} -m uv tool install {options} '{requirement}'")
        path = f"{self.home}/.local/bin:{self.home}/uv/kubus/bin:/usr/bin:/bin"
        self.variables["PATH"] = self.docker.environment({"PATH": path})["PATH"]

    def start(self, line: str) -> subprocess.Popen[str]:
        words = self.inside(["bash", "-e", "-o", "pipefail", "-c", line])
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.Popen(words, env=self.variables, cwd=self.home, text=True, start_new_session=True, **streams)

    def type(self, line: str, status: int = 0) -> str:
        """Run a shell command, check its exit status, and return its output and errors."""
        process = self.start(line)
        output = process.communicate(timeout=LIMIT_S)[0]
        assert process.returncode == status, f"{line}: exit {process.returncode}\n{output}"
        return output

    def write(self, name: str, text: str) -> None:
        (self.home / name).write_text(text)
        os.chown(self.home / name, USER.pw_uid, USER.pw_gid)

    def docker_objects(self) -> set[str]:
        """Return the names of all containers, volumes and networks."""
        listings = ("ps --all --format {{.Names}}", "volume ls --quiet", "network ls --format {{.Name}}")
        return {f"{line.split()[0]} {name}" for line in listings for name in self.docker.run(*line.split()).split()}

    def restart_docker(self) -> None:
        self.docker.stop()
        eventually(lambda: not self.docker.socket.exists(), "the daemon has removed its socket")
        self.docker.start()


@contextlib.contextmanager
def unused_directory(cache: Path) -> Iterator[Path]:
    """Lock the first free directory of the cache, because two daemons cannot share a data root."""
    for number in itertools.count():
        (directory := cache / str(number)).mkdir(exist_ok=True)
        with (directory / "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                continue
            yield directory
            return


@contextlib.contextmanager
def laptop_with_docker_desktop() -> Iterator[Laptop]:
    with contextlib.ExitStack() as stack:
        temporary = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="laptop-", dir="/var/tmp")))
        temporary.chmod(0o755)
        home, cache = temporary / "home", Path(os.environ.get("KUBUS_TEST_NODE_CACHE") or temporary / "cache")
        for directory in (home, cache):
            directory.mkdir(exist_ok=True)
        os.chown(home, USER.pw_uid, USER.pw_gid)
        machine, laptop = (network.plain(f"kubus-{name}-{os.getpid()}") for name in ("desktop", "laptop"))
        stack.callback(machine.remove)
        stack.callback(laptop.remove)
        with contextlib.suppress(FileExistsError):  # Docker creates the source of a mount
            os.mkdir(KERNEL_MODULES)
            stack.callback(os.rmdir, KERNEL_MODULES)
        docker = DesktopDaemon(machine, stack.enter_context(unused_directory(cache)), hidden=home)
        stack.callback(docker.remove)
        docker.start()
        docker.keep_only_images()  # a killed test leaves its cluster in the cache
        if not docker.run("image", "ls", "--quiet", BASE_IMAGE):
            with (cache / "base.lock").open("w") as lock:
                fcntl.flock(lock, fcntl.LOCK_EX)
                if not (cache / BASE_ARCHIVE).exists():
                    write_base_image(cache / BASE_ARCHIVE)
            docker.run("import", str(cache / BASE_ARCHIVE), BASE_IMAGE)
        forwarder = PortForwarder(docker, laptop)
        forwarder.start()
        stack.callback(forwarder.join)
        stack.callback(forwarder.stopping.set)
        # tox keeps the installation in a directory that only its own user can enter.
        needed = [sys.prefix, sys.base_prefix, str(ROOT), *installed.search_path().split(os.pathsep)[:2]]
        holder = subprocess.Popen(["cat"], stdin=subprocess.PIPE, preexec_fn=lambda: isolate_mounts(needed, laptop))
        stack.callback(holder.communicate)
        yield Laptop(laptop, home, docker, f"/proc/{holder.pid}/ns/mnt")
