"""The container of a node of the Docker provider shares its files with that node.

A mount namespace stands for one run of the container. tests/containers/e2e/test_provider_files.py has the same with
Docker.
"""

import contextlib
import os
import subprocess
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest

from kubus.cluster.provider import layer_copy, mount_slots, shared_files
from kubus.cluster.provider.layer_copy import Trees
from kubus.cluster.provider.mount_slots import Slots
from kubus.cluster.provider.shared_files import SharedFiles
from kubus.node import mounting
from kubus.runtime.linux import libc
from kubus.runtime.system import deletion
from tests.support.real_tier import need_real

pytestmark = pytest.mark.real

IMAGE_DIRECTORIES = ("etc", "home", "mnt", "opt/kubus", "var/cache/kubus/mounts", "var/lib/dpkg", "var/tmp")
WRITER = "while i=$((i + 1)); read -r _; do echo $i >>log && echo $i; done"


class KilledError(BaseException):
    pass


class Container:
    """A container of the node w1, whose volume is `directory`/data."""

    def __init__(self, directory: Path, name: str = "container") -> None:
        self.root, self.volume = directory / name, directory / "data"
        self.node = self.volume / "nodes/w1/rootfs"
        for root in (self.root, self.node):
            for path in IMAGE_DIRECTORIES:
                (root / path).mkdir(parents=True, exist_ok=True)
            (root / "etc/hosts").write_text(root.name)
        self.slots = Slots(self.volume / mount_slots.SOURCES, self.root / "var/cache/kubus/mounts")
        self.slot_count = mount_slots.COUNT
        self.warnings: list[str] = []
        self.files = SharedFiles(Trees(self.node.parent, self.root), self.slots, self.warnings.append)

    def run(self, work: Callable[[], object] = lambda: None, *, is_killed: bool = False) -> None:
        def run() -> None:
            self.files.start()
            work()
            if not is_killed:
                self.files.stop()

        self._with_dockers_mounts(run)

    def docker_cp(self, path: str) -> dict[str, str]:
        """Return the files that `docker cp` would copy. Links are reported as such."""
        return self._with_dockers_mounts(lambda: content(self.root / path))

    def _with_dockers_mounts(self, work: Callable[[], object]):
        def enter() -> object:
            with open(f"/proc/{os.getpid()}/ns/mnt") as daemon:  # without the mounts that a running container made
                libc.unshare_working_directory()
                libc.setns(daemon.fileno(), daemon.name)
            libc.unshare_mounts()
            for number in map(str, range(self.slot_count)):
                source, destination = self.slots.sources / number, (self.slots.destinations / number).resolve()
                source.exists() or source.mkdir(parents=True)
                if not os.path.lexists(self.slots.destinations / number):
                    (destination.mkdir if source.is_dir() else destination.touch)()
                mounting.bind_recursively(source, destination)
            return work()

        with ThreadPoolExecutor(1) as thread:
            return thread.submit(enter).result()


@pytest.fixture
def container(tmp_path: Path, monkeypatch) -> Container:
    def check_as_in_a_container(path: Path, *, inside: Path, check=deletion.check_owned) -> Path:
        return check(path, inside=Path("/") if inside.parent == tmp_path else inside)

    need_real()
    monkeypatch.setattr(deletion, "check_owned", check_as_in_a_container)
    monkeypatch.setattr(deletion, "CONTAINER_STATE_DIR", tmp_path)
    return Container(tmp_path)


def write(path: Path, text: str = "data") -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def lend(container: Container, path: str) -> None:
    """Let a Pod mount a path on which the container has a mount for that moment."""
    container.files.update()
    if not (container.node / path).exists():
        mounting.bind_recursively(container.root / path, container.root / path)
        container.files.share(Path("/", path))
        deletion.detach_from_container(container.root / path)


def content(top: Path) -> dict[str, str]:
    top.lstat()
    paths = [top] if top.is_symlink() or top.is_file() else [path for path in top.rglob("*") if not path.is_dir()]
    return {str(path.relative_to(top)): "link" if path.is_symlink() else path.read_text() for path in paths}


@pytest.mark.parametrize("path", ["data", "var/lib/app", "mnt", "mnt/disks", "etc/app"])
def test_docker_reaches_a_directory_of_the_node_whether_or_not_the_container_runs(container: Container, path: str):
    def work() -> None:
        write(container.node / path / "from-pod")
        container.files.update()
        write(container.root / path / "from-exec")
        assert container.docker_cp(path) == content(container.node / path) == content(container.root / path) == expected

    expected = {"from-pod": "data", "from-exec": "data"}
    container.run(work)
    assert container.docker_cp(path) == expected
    successor = Container(container.root.parent, "successor")
    successor.run(is_killed=True)
    assert successor.docker_cp(path) == expected and container.warnings == successor.warnings == []


def test_the_container_follows_a_file_that_the_node_replaces_and_removes(container: Container):
    def work() -> None:
        for text in ("first", "second"):
            write(container.node / "etc/.app.new", text)
            (container.node / "etc/.app.new").replace(container.node / "etc/app")
            container.files.update()
            assert container.docker_cp("etc/app") == content(container.root / "etc/app") == {".": text}
        (container.node / "etc/app").unlink()
        write(container.node / "etc/app/file")
        container.files.update()
        assert container.docker_cp("etc/app") == content(container.root / "etc/app") == {"file": "data"}
        deletion.remove_tree(container.node / "etc/app", inside=container.node)
        container.files.update()
        assert set(container.docker_cp("etc")) == {"hosts"} == set(os.listdir(container.root / "etc"))

    container.run(work)


@pytest.mark.parametrize("file", ["data/file", "file"])
def test_a_container_that_died_just_as_the_node_removed_a_path_starts_after_a_repair(container: Container, file: str):
    write(container.node / file)
    container.run(is_killed=True)
    deletion.remove_tree(container.node / Path(file).parts[0], inside=container.node)
    with pytest.raises(FileExistsError):
        container.run()
    mount_slots.repair(container.volume)
    container.run()
    assert not (container.root / Path(file).parts[0]).exists()


@pytest.mark.parametrize("wanted", ["/", "/etc", "/etc/hosts", "/opt/kubus/file", "/var/lib/dpkg", "/missing"])
def test_the_files_of_the_image_stay_separate(container: Container, wanted: str):
    for path in ("etc/issue", "opt/kubus/file", "var/lib/dpkg/status"):
        write(container.root / path)
    before = content(container.node)
    container.run(lambda: container.files.share(Path(wanted)))
    assert content(container.node) == before


def test_a_directory_in_use_outlives_its_container_with_every_successful_write(container: Container, monkeypatch):
    def work() -> None:
        def copy(*words: object, run=layer_copy._run) -> None:
            run(*words)
            assert psutil.Process(writer.pid).status() == psutil.STATUS_STOPPED
            os.write(writer.stdin.fileno(), b"\n" * 10)

        write(container.root / "app/seed")
        monkeypatch.setattr(layer_copy, "_run", copy)
        pipe = subprocess.PIPE
        with subprocess.Popen(["bash", "-c", WRITER], cwd=container.root / "app", stdin=pipe, stdout=pipe) as writer:
            os.write(writer.stdin.fileno(), b"\n")
            first = writer.stdout.readline()
            container.files.share(Path("/app/for-pod"))
            expected["log"] = (first + writer.communicate(b"\n" * 10)[0]).decode()
        write(container.node / "app/from-pod")
        assert content(container.root / "app") == container.docker_cp("app") == expected

    expected = {"seed": "data", "from-pod": "data"}
    container.run(work, is_killed=True)
    assert not (container.root / "app").is_symlink() and not any((container.root / "app").iterdir())
    successor = Container(container.root.parent, "successor")
    successor.run(is_killed=True)
    assert successor.docker_cp("app") == expected and successor.warnings == []


@pytest.mark.parametrize("path", ["app/log", "log"])
def test_a_pod_waits_for_a_writer_and_not_for_a_reader(container: Container, path: str):
    def work() -> None:
        write(container.root / path, "early ")
        with (container.root / path).open("a") as writer:
            with pytest.raises(OSError, match=f"still being written by process {os.getpid()}"):
                container.files.share(Path("/", path))
            writer.write("late")
        with (container.root / path).open() as reader:
            container.files.share(Path("/", path))
            assert reader.read() == "early late"
        assert (container.root / path).samefile(container.node / path)

    container.run(work, is_killed=True)
    assert (container.node / path).read_text() == "early late"


@pytest.mark.parametrize("path", ["app", "app/seed"])
def test_an_unused_path_outlives_its_container_as_soon_as_a_pod_mounts_it(container: Container, path: str):
    def work() -> None:
        write(container.root / "app/seed")
        container.files.share(Path("/", path))
        write(container.node / "app/from-pod")
        write(container.root / "app/from-exec")
        container.files.update()
        assert content(container.root / "app") == container.docker_cp("app") == expected

    expected = dict.fromkeys(("seed", "from-pod", "from-exec"), "data")
    container.run(work, is_killed=True)
    assert not any((container.root / "app").iterdir())
    successor = Container(container.root.parent, "successor")
    successor.run(is_killed=True)
    assert successor.docker_cp("app") == expected and successor.warnings == []


@pytest.mark.parametrize("is_full", [False, True])
def test_a_write_during_an_adoption_is_refused_and_a_failure_is_undone(
    container: Container, monkeypatch, is_full: bool
):
    def copy(*words: object, run=layer_copy._run) -> None:
        refusals.append(subprocess.run(["nsenter", f"--mount={namespace[0]}", "touch", app / "late"]).returncode)
        run("false") if is_full else run(*words)

    def work() -> None:
        namespace.append(f"/proc/{threading.get_native_id()}/ns/mnt")
        write(app / "seed")
        with monkeypatch.context() as patch, pytest.raises(OSError) if is_full else contextlib.nullcontext():
            patch.setattr(layer_copy, "_run", copy)
            container.files.share(Path("/app"))
        write(app / "after")
        container.files.share(Path("/app"))
        assert content(container.node / "app") == content(app) == {"seed": "data", "after": "data"}

    app, namespace, refusals = container.root / "app", [], []
    container.run(work)
    assert refusals == [1]


def test_a_lent_file_follows_its_replacement_and_removal_in_the_container(container: Container):
    def work() -> None:
        for text in ("first", "second"):
            (container.root / "file").unlink(missing_ok=True)  # as `docker cp` does
            write(container.root / "file", text)
            lend(container, "file")
            assert (container.node / "file").read_text() == text
        (container.root / "file").unlink()
        container.files.update()
        assert not (container.node / "file").exists()

    container.run(work)
    assert container.warnings == []


def test_a_lent_directory_survives_a_kill_and_its_loss_leaves_no_empty_volume(container: Container):
    write(container.root / "app/file")
    container.run(lambda: lend(container, "app"), is_killed=True)
    seen: list[dict[str, str]] = []
    container.run(lambda: seen.append(content(container.node / "app")), is_killed=True)
    assert seen == [{"file": "data"}]

    successor = Container(container.root.parent, "successor")
    successor.run()
    assert [warning.split(".")[0] for warning in successor.warnings] == ["/app is lost"]
    assert not (container.node / "app").exists()


STEPS = [(layer_copy, "_run"), (libc, "sync_file_system"), (mount_slots, "_make_link"), (deletion, "remove_tree")]


@pytest.mark.parametrize("kill_at", range(1, 11))
@pytest.mark.parametrize("is_lent", [False, True])
def test_an_adoption_can_be_killed_at_every_step(container: Container, monkeypatch, kill_at: int, is_lent: bool):
    def count(function: Callable[..., object]) -> Callable[..., object]:
        def counted(*arguments: object, **options: object) -> object:
            calls.append(function)
            if len(calls) == kill_at:
                raise KilledError
            return function(*arguments, **options)

        return counted

    def stop() -> None:
        if is_lent:
            lend(container, "app")
        with monkeypatch.context() as patch, pytest.raises(KilledError):
            for module, name in STEPS:
                patch.setattr(module, name, count(getattr(module, name)))
            container.files.stop() if is_lent else container.files.share(Path("/app"))

    def check() -> None:
        container.files.share(Path("/app"))
        write(container.node / "app/third")
        assert content(container.root / "app") == container.docker_cp("app") == expected

    calls: list[object] = []
    expected = dict.fromkeys(("first", "second", "third"), "data")
    for name in ("first", "second"):
        write(container.root / "app" / name)
    container.run(stop, is_killed=True)
    container.run(check)
    assert content(container.node / "app") == expected and container.warnings == []


def test_a_failed_adoption_keeps_the_original(container: Container, monkeypatch):
    def fail(*_: object) -> None:
        raise OSError("No space left on device")

    write(container.root / "app/file")
    with monkeypatch.context() as patch, contextlib.suppress(OSError):
        patch.setattr(layer_copy, "_run", fail)
        container.run(lambda: lend(container, "app"))
    assert container.docker_cp("app") == {"file": "data"} and layer_copy.is_placeholder(container.node / "app")
    container.run()
    assert content(container.node / "app") == {"file": "data"}


def test_many_files_of_the_node_leave_slots_for_the_volumes_of_pods(container: Container):
    def work() -> None:
        write(container.node / "data/file")
        container.files.share(Path("/data"))
        assert container.docker_cp("data") == {"file": "data"}
        assert len(container.slots.free()) == shared_files.RESERVED_SLOTS - 1

    for number in range(mount_slots.COUNT):
        write(container.node / f"var/lib/app-{number}/file")
    container.run(work)
    assert len(container.warnings) == 1 and "use `kubus shell --node`" in container.warnings[0]


def test_a_container_without_slots_keeps_the_files_and_says_what_docker_cannot_reach(container: Container):
    def work() -> None:
        write(successor.root / "copied/file")
        for path in ("/data", "/copied"):
            successor.files.share(Path(path))

    write(container.node / "data/file")
    container.run()
    successor = Container(container.root.parent, "successor")
    successor.slot_count = 0
    successor.run(work)
    assert content(successor.node / "data") == content(successor.node / "copied") == {"file": "data"}
    assert len(successor.warnings) == 1 and "`docker cp` and `docker exec` do not reach" in successor.warnings[0]
