"""The driver against a real containerd, crun (where it works, else runc), CNI and kernel."""

import asyncio
import contextlib
import functools
import json
import os
import platform
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import msgspec
import psutil
import pytest

from kubus.actors.kubelet.network import network_repair
from kubus.actors.kubelet.runtime import pause_profile
from kubus.actors.kubelet.runtime.runtime import (
    ContainerSecurity,
    ContainerState,
    EventKind,
    ExecTimeoutError,
    ImageAuth,
    Mount,
    NamespaceMode,
    NotInRuntimeError,
    PortMapping,
    Resources,
    RuntimeRejectedError,
    RuntimeUnreachableError,
    Seccomp,
)
from kubus.cluster.purge.leftovers import find_machine_resources
from kubus.containerd.handlers import HANDLER_NAMES
from kubus.containerd.paths import SHIM_PROGRAM, containerd_paths, shim_socket
from kubus.containerd.unsynced_images import UnflushedImageMarker
from kubus.node.images.archive import ImageDescription, LayerEntry, build_image_archive
from kubus.node.images.pull_errors import (
    ImageNotFoundError,
    InvalidImageNameError,
    PullUnauthorizedError,
    RegistryUnreachableError,
)
from kubus.node.machine import CGROUP_ROOT
from kubus.node.mounting import mount_layers
from kubus.runtime.system import deletion
from tests.actors.kubelet.containerd.node import POD_CIDR, TOOLBOX, Node, container, running_node, sandbox, until_up
from tests.actors.kubelet.containerd.registry import PASSWORD, USER, registry
from tests.support import polling
from tests.support.conntrack import parse_flows
from tests.support.processes import command_of, processes_of
from tests.support.speed import check_in_benchmark

pytestmark = pytest.mark.real

EVENT_LIMIT_S = 0.1  # from a process' end until its event: 1.5 ms on an idle machine
GRACE_S = 60.0  # what a container has that needs none of it: no machine is so busy
FOREVER = ("/bin/sh", "-c", "trap 'exit 0' TERM; while :; do sleep 3600 & wait $!; done")


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with running_node() as node:
        asyncio.run(prepared(node))
        yield node


async def prepared(node: Node) -> None:
    async with node.driver() as driver:
        await driver.ensure_network([POD_CIDR])


async def gone(driver, *sandbox_ids: str) -> None:
    for sandbox_id in sandbox_ids:
        await driver.stop_sandbox(sandbox_id)
        await driver.remove_sandbox(sandbox_id)


until = functools.partial(polling.until, limit_s=10.0, interval_s=0.01)


def test_two_containers_share_volume_and_network(node):
    async def scenario():
        async with node.driver() as driver:
            volume = node.data_dir / "volume"
            volume.mkdir()
            sandbox_id = await driver.run_sandbox(sandbox(node, "pair"))
            mounts = (Mount(str(volume), "/www"),)
            server = await driver.create_container(
                sandbox_id, container("pair", "server", "httpd", "-f", "-p", "8080", "-h", "/www", mounts=mounts)
            )
            writer = await driver.create_container(
                sandbox_id,
                container("pair", "writer", *FOREVER, mounts=mounts, env=(("GREETING", "hello"),)),
            )
            for container_id in (server, writer):
                await driver.start_container(container_id)
            written = await driver.exec_sync(writer, ["sh", "-c", "echo $GREETING > /www/index.html"], 5)
            assert (written.exit_code, written.stderr) == (0, b"")
            fetch = ["wget", "-q", "-O-", "http://127.0.0.1:8080/"]

            async def served():
                return (await driver.exec_sync(writer, fetch, 5)).stdout == b"hello\n"

            await until(served)
            status = await driver.sandbox_status(sandbox_id)
            assert status.ips[0].startswith("10.77.0.")
            state = await driver.list()
            found = {item.name: item for item in state.containers if item.pod_name == "pair"}
            assert {name: item.state for name, item in found.items()} == {
                "server": ContainerState.RUNNING,
                "writer": ContainerState.RUNNING,
            }
            assert found["server"].image == TOOLBOX
            assert found["server"].sandbox_id == sandbox_id
            assert {item.id for item in await driver.stats()} >= {server, writer}
            await gone(driver, sandbox_id)
            await driver.remove_pod("uid-pair")
            assert "uid-pair" not in driver.pods_with_cgroups()

    asyncio.run(scenario())


def test_container_exit_is_reported_by_an_event(node):
    async def scenario():
        async with node.driver() as driver:
            sandbox_id = await driver.run_sandbox(sandbox(node, "brief"))
            events = await driver.events()
            container_id = await driver.create_container(
                sandbox_id, container("brief", "c", "sh", "-c", "echo out; echo err >&2; exit 3")
            )
            await driver.start_container(container_id)
            async with asyncio.timeout(10):
                async for event in events:
                    if event.kind is EventKind.EXITED and event.id == container_id:
                        break
            seen_ns = time.time_ns()
            await events.aclose()
            assert event.exit_code == 3

            async def ended():
                return (await driver.container_status(container_id)).container.state is ContainerState.EXITED

            await until(ended)
            status = await driver.container_status(container_id)
            assert (status.exit_code, status.reason) == (3, "Error")
            check_in_benchmark((seen_ns - status.finished_ns) / 1e9, EVENT_LIMIT_S, "seconds until the event")
            log = Path(status.log_path)
            assert log == node.data_dir / "nodes/m1/logs/brief/c/0.log"

            async def logged():
                lines = sorted(line.split(" ", 1)[1] for line in log.read_text().splitlines())
                return lines == ["stderr F err", "stdout F out"]

            await until(logged)
            await gone(driver, sandbox_id)

    asyncio.run(scenario())


def test_memory_beyond_the_limit_is_an_oom_kill(node):
    """containerd listens for the kernel's word only once a container has started, so this one waits for that."""
    folder = node.data_dir / "greedy"
    folder.mkdir()
    waits = "until [ -e /told/go ]; do sleep 0.05; done; exec tail /dev/zero"
    spec = container("greedy", "c", "sh", "-c", waits, resources=Resources(memory_limit_bytes=16 << 20),
                     mounts=(Mount(str(folder), "/told"),))  # fmt: skip

    async def scenario():
        async with node.driver() as driver:
            limit = Resources(memory_limit_bytes=32 << 20, cpu_shares=256)
            sandbox_id = await driver.run_sandbox(sandbox(node, "greedy", pod_resources=limit))
            container_id = await driver.create_container(sandbox_id, spec)
            await driver.start_container(container_id)
            (folder / "go").touch()

            async def killed():
                status = await driver.container_status(container_id)
                return status.container.state is ContainerState.EXITED and status.reason == "OOMKilled"

            await until(killed)
            assert (await driver.container_status(container_id)).exit_code == 137
            await gone(driver, sandbox_id)

    asyncio.run(scenario())


def test_a_container_runs_with_its_security_context(node):
    async def scenario():
        async with node.driver() as driver:
            security = ContainerSecurity(
                run_as_user=1234,
                run_as_group=2345,
                readonly_rootfs=True,
                no_new_privileges=True,
                drop_capabilities=("ALL",),
                seccomp=Seccomp("RuntimeDefault"),
            )
            sandbox_id = await driver.run_sandbox(sandbox(node, "safe", pid=NamespaceMode.POD))
            spec = container("safe", "c", *FOREVER, security=security, resources=Resources(oom_score_adj=-900))
            container_id = await driver.create_container(sandbox_id, spec)
            await driver.start_container(container_id)
            script = "id -u; id -g; touch /x; grep -E 'NoNewPrivs|CapEff|Seccomp:' /proc/self/status"
            found = await driver.exec_sync(container_id, ["sh", "-c", script], 5)
            lines = found.stdout.decode().split()
            assert lines[:2] == ["1234", "2345"]
            assert b"Read-only file system" in found.stderr
            assert lines[2:] == ["CapEff:", "0000000000000000", "NoNewPrivs:", "1", "Seccomp:", "2"]
            pause = await driver.exec_sync(container_id, ["grep", "Seccomp:", "/proc/1/status"], 5)
            assert pause.stdout.split() == [b"Seccomp:", b"2"]
            await gone(driver, sandbox_id)

    asyncio.run(scenario())


def test_start_failure_includes_the_reason(node):
    async def scenario():
        async with node.driver() as driver:
            with pytest.raises(ImageNotFoundError, match="kubus image import"):
                await driver.pull_image("kubus.local/absent:1")
            assert await driver.image_status("kubus.local/absent:1") is None
            sandbox_id = await driver.run_sandbox(sandbox(node, "bad"))
            container_id = await driver.create_container(sandbox_id, container("bad", "c", "/no/such/program"))
            with pytest.raises(RuntimeRejectedError, match="(?i)no such file"):
                await driver.start_container(container_id)
            assert (await driver.container_status(container_id)).reason == "StartError"
            with pytest.raises(NotInRuntimeError):
                await driver.container_status("0" * 64)
            await gone(driver, sandbox_id, sandbox_id)

    asyncio.run(scenario())


@pytest.mark.parametrize("fields", [{"runtime_handler": "no-such-runtime"}, {"sysctls": {"net.no_such_key": "1"}}])
def test_failed_sandbox_creation_leaves_no_cgroup(node, fields):
    async def scenario():
        async with node.driver() as driver:
            refused = sandbox(node, "unmade", **fields)
            with pytest.raises(RuntimeRejectedError):
                await driver.run_sandbox(refused)
            assert refused.pod_uid not in driver.cgroups.pod_uids()
            await driver.resize_pod(refused.pod_uid, Resources(memory_limit_bytes=1 << 26))
            assert refused.pod_uid not in driver.cgroups.pod_uids(), "what is gone is not made again by a resize"

    asyncio.run(scenario())


def test_leftover_processes_are_killed_with_the_pod_cgroup(node):
    """A process whose shim was killed while containerd was away: neither knows of it."""

    async def scenario(left):
        async with node.driver() as driver:
            sandbox_id = await driver.run_sandbox(sandbox(node, "left"))
            pod = driver.cgroup_of("uid-left").lstrip("/")
            for top in (CGROUP_ROOT, *CGROUP_ROOT.iterdir()):
                if (processes := top / pod / "cgroup.procs").exists():
                    processes.write_text(str(left.pid))
            await gone(driver, sandbox_id)
            assert "uid-left" in driver.pods_with_cgroups()
            with pytest.raises(RuntimeRejectedError, match="pod uid-left have not exited yet"):
                await driver.remove_pod("uid-left")
            assert left.wait(10) == -signal.SIGKILL
            await driver.remove_pod("uid-left")
            assert "uid-left" not in driver.pods_with_cgroups()

    with subprocess.Popen(["sleep", "1000"]) as left:
        try:
            asyncio.run(scenario(left))
        finally:
            left.kill()


def test_image_pull_failures_are_classified(node):
    described = ImageDescription("x", platform.machine(), {"hello": LayerEntry(b"world")}, entrypoint=("/hello",))

    async def scenario(address):
        async with node.driver() as driver:
            reference = f"{address}/library/hello:1"
            auth = ImageAuth(username=USER, password=PASSWORD)
            with pytest.raises(PullUnauthorizedError):
                await driver.pull_image(reference)
            with pytest.raises(PullUnauthorizedError):
                await driver.pull_image(reference, ImageAuth(username=USER, password="wrong"))
            with pytest.raises(ImageNotFoundError):
                await driver.pull_image(f"{address}/library/absent:1", auth)
            with pytest.raises(RegistryUnreachableError):
                await driver.pull_image("127.0.0.1:1/library/hello:1")
            with pytest.raises(InvalidImageNameError):
                await driver.pull_image("Not An Image")
            image_id = await driver.pull_image(reference, auth)
            found = await driver.image_status(reference)
            assert found is not None
            assert found.id == image_id
            assert found.tags == (reference,)
            assert found.digests[0].startswith(f"{address}/library/hello@sha256:")
            await driver.remove_image(image_id)
            assert await driver.image_status(reference) is None
            await driver.remove_image(image_id)

    with registry(build_image_archive(described), "library/hello", "1") as address:
        asyncio.run(scenario(address))


def test_exec_and_stop_respect_their_timeouts(node):
    async def scenario():
        async with node.driver() as driver:
            sandbox_id = await driver.run_sandbox(sandbox(node, "timely"))
            container_id = await driver.create_container(sandbox_id, container("timely", "c", *FOREVER))
            await driver.start_container(container_id)
            with pytest.raises(ExecTimeoutError):
                await driver.exec_sync(container_id, ["sleep", "30"], 1)
            begun = time.monotonic()
            await driver.stop_container(container_id, GRACE_S)
            assert time.monotonic() - begun < GRACE_S, "it has ended long before"
            assert (await driver.container_status(container_id)).exit_code == 0
            deaf = await driver.create_container(sandbox_id, container("timely", "deaf", "sleep", "1000"))
            await driver.start_container(deaf)
            begun = time.monotonic()
            await driver.stop_container(deaf, 1)
            assert time.monotonic() - begun > 0.9
            assert (await driver.container_status(deaf)).exit_code == 137
            await gone(driver, sandbox_id)

    asyncio.run(scenario())


@pytest.mark.parametrize("torn", ["", '{"kind": "cniCacheV1", "containerI'])
def test_corrupt_cni_cache_file_does_not_block_sandbox_removal(node, torn):
    async def scenario():
        async with node.driver() as driver:
            sandbox_id = await driver.run_sandbox(sandbox(node, "torn"))
            (record,) = network_repair.CNI_RESULT_CACHE_DIR.glob(f"*-{sandbox_id}-eth0")
            record.write_text(torn)
            await driver.stop_sandbox(sandbox_id)
            assert not record.exists()
            await gone(driver, sandbox_id)
            assert list(driver.paths.ipam_data_dir.rglob("10.77.0.*")) == []

    asyncio.run(scenario())


def test_host_port_is_forwarded_to_exactly_one_pod(node):
    async def scenario():
        async with node.driver() as driver:
            port = (PortMapping("TCP", 80, 18080),)
            sandbox_id = await driver.run_sandbox(sandbox(node, "host", port_mappings=port))
            serve = "echo here > /www/index.html; exec httpd -f -p 80 -h /www"
            container_id = await driver.create_container(sandbox_id, container("host", "c", "sh", "-c", serve))
            await driver.start_container(container_id)

            async def reached():
                reply = await asyncio.to_thread(fetch, "127.0.0.1:18080")
                return reply == "here\n"

            await until(reached)
            with pytest.raises(RuntimeRejectedError, match="host ports"):
                await driver.run_sandbox(sandbox(node, "second", port_mappings=port))
            state = await driver.list()
            assert "second" not in {item.pod_name for item in state.sandboxes}
            async with node.driver() as restarted:
                await restarted.ensure_network([POD_CIDR])  # makes the rules anew, with this port in them
                await until(reached)
                await gone(restarted, sandbox_id)
            assert await asyncio.to_thread(fetch, "127.0.0.1:18080") == ""

    asyncio.run(scenario())


def test_udp_flow_follows_a_host_port_to_the_next_pod(node):
    async def scenario():
        async with node.driver() as driver:
            with socket.socket(type=socket.SOCK_DGRAM) as client:

                def send() -> list[str]:
                    """Send a datagram from the same port, and return the address that the kernel delivers it to."""
                    client.sendto(b"ping", ("127.0.0.1", 15514))
                    listing = subprocess.check_output(["conntrack", "-L", "-p", "udp"], text=True, timeout=20)
                    return [flow.endpoint[0] for flow in parse_flows(listing) if flow.port == 15514]

                assert send() == ["127.0.0.1"]
                for name in ("first-udp", "second-udp"):
                    ports = (PortMapping("UDP", 514, 15514),)
                    sandbox_id = await driver.run_sandbox(sandbox(node, name, port_mappings=ports))
                    assert send() == list((await driver.sandbox_status(sandbox_id)).ips)
                    await gone(driver, sandbox_id)
                    assert send() == ["127.0.0.1"]

    asyncio.run(scenario())


def fetch(address: str) -> str:
    """Fetch from within the test's network namespace: a program started here is in it."""
    command = ["/bin/busybox", "wget", "-q", "-O-", f"http://{address}/"]
    return subprocess.run(command, capture_output=True, text=True, timeout=20).stdout


def test_containers_outlive_containerd_and_a_new_driver_takes_them_over(node):
    async def scenario():
        async with node.driver() as driver:
            sandbox_id = await driver.run_sandbox(sandbox(node, "lasting"))
            container_id = await driver.create_container(sandbox_id, container("lasting", "c", *FOREVER))
            await driver.start_container(container_id)
            before = await driver.container_status(container_id)
            events = await driver.events()
            node.kill()
            with pytest.raises(RuntimeUnreachableError):
                async with asyncio.timeout(10):
                    async for _ in events:
                        pass
            with pytest.raises(RuntimeUnreachableError):
                await driver.list()
            node.start()
            await until_up(driver)
            assert await driver.container_status(container_id) == before
        async with node.driver() as another:
            second = await another.create_container(sandbox_id, container("lasting", "second", *FOREVER))
            await another.start_container(second)
            status = await another.container_status(second)
            assert status.log_path == str(node.data_dir / "nodes/m1/logs/lasting/second/0.log")
            await gone(another, sandbox_id)

    asyncio.run(scenario())


def test_a_cancelled_start_completes(node):
    """The kubelet cancels a start when the Pod is deleted."""

    async def scenario():
        async with node.driver() as driver:
            sandbox_id = await driver.run_sandbox(sandbox(node, "cancelled"))
            container_id = await driver.create_container(sandbox_id, container("cancelled", "main", *FOREVER))
            start = asyncio.ensure_future(driver.start_container(container_id))
            await asyncio.sleep(0)
            start.cancel()
            with pytest.raises(asyncio.CancelledError):
                await start
            assert (await driver.container_status(container_id)).container.state is ContainerState.RUNNING
            await gone(driver, sandbox_id)

    asyncio.run(scenario())


@pytest.mark.parametrize("removed", ["container", "sandbox"])
def test_a_task_that_cri_does_not_know_blocks_no_removal(node, removed):
    """An interrupted start leaves such a task. Here, ctr creates it."""

    def tasks(*words):
        socket = containerd_paths(node.data_dir, "m1").socket
        return subprocess.check_output(["ctr", "-a", socket, "-n", "k8s.io", "tasks", *words], text=True)

    async def scenario():
        async with node.driver() as driver:
            sandbox_id = await driver.run_sandbox(sandbox(node, "leaked"))
            container_id = await driver.create_container(sandbox_id, container("leaked", "main", *FOREVER))
            tasks("start", "--detach", "--null-io", container_id)
            await (driver.remove_container(container_id) if removed == "container" else gone(driver, sandbox_id))
            assert container_id not in tasks("ls", "-q")
            assert container_id not in [item.id for item in (await driver.list()).containers]
            await gone(driver, sandbox_id)

    asyncio.run(scenario())


def test_leases_of_a_crashed_containerd_are_deleted(node):
    """They would otherwise keep a snapshot for a day. The leases of the running containerd are kept."""

    socket = containerd_paths(node.data_dir, "m1").socket

    def leases(*words: str) -> set[str]:
        command = ["ctr", "-a", str(socket), "-n", "k8s.io", "leases", *words]
        return set(subprocess.run(command, check=True, capture_output=True, text=True).stdout.split())

    async def scenario():
        leases("create", "--id", "left", "--expires", "24h")
        node.kill()
        node.start()
        async with node.driver() as driver:
            await until_up(driver)
            leases("create", "--id", "living", "--expires", "24h")
            assert leases("ls", "-q") == {"left", "living"}
            await driver.ensure_network([POD_CIDR])
            assert leases("ls", "-q") == {"living"}
        leases("delete", "living")

    asyncio.run(scenario())


def test_a_shim_that_was_killed_leaves_no_socket(node):
    """containerd forgets it with the bundle; its name is made of the sandbox's."""
    places = containerd_paths(node.data_dir, "m1")

    async def scenario():
        async with node.driver() as driver:
            sandbox_id = await driver.run_sandbox(sandbox(node, "struck"))
            socket = shim_socket(places.socket, sandbox_id)
            assert socket.is_socket()
            (shim,) = (each for each in psutil.process_iter(["cmdline"]) if sandbox_id in (each.info["cmdline"] or ()))
            shim.kill()
            await gone(driver, sandbox_id)
            assert not socket.exists()

    asyncio.run(scenario())


def test_container_can_be_stopped_after_an_interrupted_deletion(node):
    """As it is when containerd is killed in the midst of it: the runtime has no record any more, and the shim has."""
    places = containerd_paths(node.data_dir, "m1")

    async def scenario():
        async with node.driver() as driver:
            sandbox_id = await driver.run_sandbox(sandbox(node, "halfway"))
            container_id = await driver.create_container(sandbox_id, container("halfway", "c", *FOREVER))
            await driver.start_container(container_id)
            (handler,) = (
                each for each in HANDLER_NAMES if (places.runtime_state_dir(each) / "k8s.io" / container_id).exists()
            )
            node.kill()
            words = (handler, "--root", places.runtime_state_dir(handler) / "k8s.io", "delete", "--force", container_id)
            await asyncio.to_thread(subprocess.run, words, check=True)
            node.start()
            await until_up(driver)
            await driver.stop_container(container_id, 1)
            assert (await driver.container_status(container_id)).container.state is ContainerState.EXITED
            await gone(driver, sandbox_id)

    asyncio.run(scenario())


def test_image_interrupted_by_power_loss_is_fetched_again(node):
    """Its name was on the disk, its programs were not."""
    places = containerd_paths(node.data_dir, "m1")

    async def scenario():
        async with node.driver() as driver:
            image = await driver.image_status(TOOLBOX)
            for program in places.root.glob("io.containerd.snapshotter.v1.overlayfs/snapshots/*/fs/bin/busybox"):
                program.write_bytes(b"")
            note = UnflushedImageMarker(TOOLBOX, before="", boot="an earlier one")
            places.unflushed_image_markers_dir.mkdir(exist_ok=True)
            (places.unflushed_image_markers_dir / "note").write_bytes(msgspec.json.encode(note))
            lease = places.ipam_data_dir / "some-network" / "10.244.0.77"
            lease.parent.mkdir(parents=True)
            lease.touch()
            await driver.ensure_network([POD_CIDR])
            assert (list(places.unflushed_image_markers_dir.iterdir()), lease.exists()) == ([], False)
            assert await driver.image_status(TOOLBOX) == image
            sandbox_id = await driver.run_sandbox(sandbox(node, "works"))
            container_id = await driver.create_container(sandbox_id, container("works", "c", *FOREVER))
            await driver.start_container(container_id)
            await gone(driver, sandbox_id)

    asyncio.run(scenario())


def test_orphaned_shim_is_killed(node):
    """This happens if containerd is killed while it creates a sandbox, and then finds neither task nor container."""
    places = containerd_paths(node.data_dir, "m1")
    bundle = places.state_dir / "io.containerd.runtime.v2.task/k8s.io/left"

    def shim(identity: str) -> subprocess.Popen:
        """Begin a process that waits, and looks like one."""
        words = [SHIM_PROGRAM, "-c", "read never", "-id", identity, "-address", str(places.socket)]
        return subprocess.Popen(words, executable="/bin/sh", stdin=subprocess.PIPE)

    async def scenario():
        async with node.driver() as driver:
            left = shim("left")  # a while before the next containerd: the kernel counts hundredths of a second
            sandbox_id = await driver.run_sandbox(sandbox(node, "stays"))
            node.kill()
            node.start()
            await until_up(driver)
            bundle.mkdir()
            os.utime(bundle, (1.0, 1.0))
            with shim("young") as young:
                await driver.ensure_network([POD_CIDR])
                assert (left.wait(10), bundle.exists()) == (-signal.SIGKILL, False)
                assert young.poll() is None, "what is younger than containerd may be in the making"
                young.kill()
            assert (await driver.sandbox_status(sandbox_id)).sandbox.ready
            await gone(driver, sandbox_id)

    asyncio.run(scenario())


def test_network_namespace_of_an_interrupted_sandbox_creation_is_deleted(node):
    """containerd was killed after it mounted the namespace, and before it recorded the path."""
    directory = containerd_paths(node.data_dir, "m1").network_namespaces_dir

    def mount_namespace(name: str) -> Path:
        (directory / name).touch()
        subprocess.run(["unshare", f"--net={directory / name}", "true"], check=True)
        return directory / name

    async def scenario():
        async with node.driver() as driver:
            sandbox_id = await driver.run_sandbox(sandbox(node, "keeps-its-network"))
            in_use = set(directory.iterdir())
            mount_namespace("cni-leaked")
            node.kill()
            node.start()
            await until_up(driver)
            in_creation = mount_namespace("cni-in-creation")
            await driver.ensure_network([POD_CIDR])
            assert in_use and set(directory.iterdir()) == in_use | {in_creation}
            assert (await driver.sandbox_status(sandbox_id)).ips
            deletion.unmount(in_creation, inside=in_creation.parent)
            in_creation.unlink()
            await gone(driver, sandbox_id)

    asyncio.run(scenario())


def test_a_pause_container_may_do_nothing_that_the_default_profile_forbids(node):
    """containerd writes its default profile into the bundle of a sandbox that requests it; ours is a subset."""

    async def scenario():
        default = ContainerSecurity(seccomp=Seccomp("RuntimeDefault"))
        async with node.driver() as driver:
            sandbox_id = await driver.run_sandbox(sandbox(node, "default-profile", security=default))
            bundle = driver.paths.state_dir / "io.containerd.runtime.v2.task/k8s.io" / sandbox_id
            rules = json.loads((bundle / "config.json").read_text())["linux"]["seccomp"]["syscalls"]
            await gone(driver, sandbox_id)
        allowed = [rule for rule in rules if rule["action"] == "SCMP_ACT_ALLOW"]
        at_will = {name for rule in allowed if not rule.get("args") for name in rule["names"]}
        assert set(pause_profile.ALLOWED_SYSCALLS) <= at_will
        assert len(pause_profile.ALLOWED_SYSCALLS) < len(at_will) / 2
        (clone,) = (rule["args"][0] for rule in allowed if rule["names"] == ["clone"])
        assert (clone["value"], clone["op"]) == (pause_profile.CLONE_NAMESPACE_FLAGS, "SCMP_CMP_MASKED_EQ")

    asyncio.run(scenario())


@pytest.mark.parametrize("handler", HANDLER_NAMES)
def test_pod_runs_with_each_runtime_handler(node, handler):
    """A RuntimeClass may select the runtime that is not the default, and containers see no difference."""

    async def scenario():
        async with node.driver() as driver:
            if handler not in {each.name for each in driver.handlers.all}:
                pytest.skip(driver.handlers.why)
            sandbox_id = await driver.run_sandbox(sandbox(node, handler, runtime_handler=handler))
            unknown = ContainerSecurity(run_as_user=54321)
            spec = container(handler, "c", *FOREVER, security=unknown, mounts=[readonly])
            container_id = await driver.create_container(sandbox_id, spec)
            await driver.start_container(container_id)
            for identity in (sandbox_id, container_id):
                assert (driver.paths.runtime_state_dir(handler) / "k8s.io" / identity).is_dir(), "made by this one"
            look = (
                "echo $HOME; tr '\\0' '\\n' < /proc/1/environ | grep HOME; grep -E ' /(dev/shm|readonly) ' /proc/mounts"
            )
            output = (await driver.exec_sync(container_id, ["sh", "-c", look], 10)).stdout.decode().splitlines()
            assert output[:2] == ["/", "HOME=/"]
            flags = {line.split()[1]: set(line.split()[3].split(",")) for line in output[2:]}
            assert flags["/dev/shm"] >= {"rw", "nosuid", "nodev", "noexec"}
            assert "ro" in flags["/readonly"], "as it is mounted on the node, though the container may write"
            await driver.stop_container(container_id, 5)
            assert (await driver.container_status(container_id)).exit_code == 0
            await gone(driver, sandbox_id)
            assert not (driver.paths.runtime_state_dir(handler) / "k8s.io" / sandbox_id).exists()

    folder = node.data_dir / f"readonly-{handler}"
    folder.mkdir()
    readonly = Mount(container_path="/readonly", host_path=str(folder))
    with mounted_noexec(folder):
        asyncio.run(scenario())


@contextlib.contextmanager
def mounted_noexec(folder: Path) -> Iterator[None]:
    """Mount a folder on itself so that it is read-only and runs nothing."""
    mount_layers([str(folder)], folder)
    try:
        yield
    finally:
        deletion.unmount(folder, inside=folder.parent)


def test_volume_mount_flags_apply_inside_the_container(node):
    """Where the default handler would mount it anew without them, another one starts the pod."""

    async def scenario():
        async with node.driver() as driver:
            spec = sandbox(node, "flagged", needs_mount_flags=True)
            sandbox_id = await driver.run_sandbox(spec)
            mounts = [Mount(container_path="/flagged", host_path=str(folder))]
            container_id = await driver.create_container(sandbox_id, container("flagged", "c", *FOREVER, mounts=mounts))
            await driver.start_container(container_id)
            seen = await driver.exec_sync(container_id, ["grep", " /flagged ", "/proc/mounts"], 10)
            assert set(seen.stdout.decode().split()[3].split(",")) >= {"ro", "nosuid", "nodev", "noexec"}
            await gone(driver, sandbox_id)

    folder = node.data_dir / "flagged"
    folder.mkdir()
    with mounted_noexec(folder):
        asyncio.run(scenario())


def test_hidden_cgroup_hierarchy_has_no_leftovers(node):
    """Where crun is not shown the unified hierarchy, it must not write into the folder that this is mounted on."""
    if not Path("/sys/fs/cgroup/unified/cgroup.controllers").exists():
        pytest.skip("there is no unified hierarchy beside others")

    async def scenario():
        async with node.driver() as driver:
            sandbox_id = await driver.run_sandbox(sandbox(node, "beneath"))
            await gone(driver, sandbox_id)
            return driver.paths.instance

    instance = asyncio.run(scenario())
    look = "umount /sys/fs/cgroup/unified && find /sys/fs/cgroup/unified -maxdepth 1"
    beneath = subprocess.run(["unshare", "--mount", "sh", "-c", look], capture_output=True, text=True, check=True)
    assert beneath.stdout.splitlines()[0] == "/sys/fs/cgroup/unified"
    assert instance not in beneath.stdout


def test_leftovers_of_a_killed_containerd_are_removed_for_each_handler(node):
    """A runtime's record without a task or container is removed together with its bundle."""
    places = containerd_paths(node.data_dir, "m1")

    async def scenario():
        async with node.driver() as driver:
            left = {name: places.runtime_state_dir(name) / "k8s.io" / f"left-by-{name}" for name in HANDLER_NAMES}
            for record in left.values():
                (places.bundles_dir / record.name).mkdir()
                os.utime(places.bundles_dir / record.name, (1.0, 1.0))
                record.mkdir(parents=True)
            await driver.ensure_network([POD_CIDR])
            assert [record for record in left.values() if record.exists()] == []

    asyncio.run(scenario())


def test_the_mounted_bundle_of_an_interrupted_start_is_removed_although_containerd_kept_running(node):
    async def scenario():
        async with node.driver() as driver:
            kept, removed = [await driver.run_sandbox(sandbox(node, name)) for name in ("kept", "removed")]
            root = driver.paths.bundles_dir / "interrupted/rootfs"
            root.mkdir(parents=True)
            await asyncio.to_thread(subprocess.check_call, ["mount", "-t", "tmpfs", "none", root])
            await gone(driver, removed)
            assert not root.parent.exists()
            assert processes_of(kept)
            await gone(driver, kept)

    asyncio.run(scenario())


@pytest.mark.parametrize("handler", HANDLER_NAMES)
def test_the_exit_code_of_a_container_that_exits_while_containerd_is_down_is_kept(node, handler):
    """Otherwise a Job that completes while the cluster is stopped would run again."""

    async def scenario():
        async with node.driver() as driver:
            if handler not in {runtime.name for runtime in driver.handlers.all}:
                pytest.skip(driver.handlers.why)
            sandbox_id = await driver.run_sandbox(sandbox(node, "unseen", runtime_handler=handler))
            script = f"until [ -e /signals/{handler} ]; do sleep 0.05; done; exit 7"
            spec = container("unseen", "c", "sh", "-c", script, mounts=[Mount(str(signals), "/signals")])
            container_id = await driver.create_container(sandbox_id, spec)
            await driver.start_container(container_id)
            node.kill()
            (signals / handler).touch()
            await polling.until(lambda: not processes_of(container_id))
            node.start()
        async with node.driver() as driver:
            await driver.stop_container(container_id, 5)  # returns once containerd has handled the exit
            exit_code = (await driver.container_status(container_id)).exit_code
            await gone(driver, sandbox_id)
            assert exit_code == 7

    signals = node.data_dir / "signals"
    signals.mkdir(exist_ok=True)
    asyncio.run(scenario())


def test_the_shim_ends_with_a_sandbox_whose_pause_container_exited_first(node):
    async def scenario():
        async with node.driver() as driver:
            sandbox_id = await driver.run_sandbox(sandbox(node, "early"))
            await driver.start_container(await driver.create_container(sandbox_id, container("early", "c", *FOREVER)))
            pause = psutil.Process(processes_of(sandbox_id)[0])
            shim = pause.ppid()
            assert SHIM_PROGRAM in command_of(shim)
            pause.kill()
            await polling.until(lambda: not (driver.paths.bundles_dir / sandbox_id).exists(), "its task is deleted")
            await gone(driver, sandbox_id)
            await polling.until(lambda: sandbox_id not in command_of(shim), "the shim exits")
            assert not shim_socket(driver.socket, sandbox_id).exists()

    asyncio.run(scenario())


def test_removed_pause_image_is_imported_again(node):
    async def scenario():
        async with node.driver() as driver:
            pause = next(image for image in await driver.images() if image.pinned)
            await driver.remove_image(pause.id)
            sandbox_id = await driver.run_sandbox(sandbox(node, "again"))
            await gone(driver, sandbox_id)

    asyncio.run(scenario())


def test_purge_leaves_nothing_of_a_node_that_was_killed(node):
    """Last in this file: it takes the node away. Whatever is found must be this instance's, or be there still."""

    async def busy():
        async with node.driver() as driver:
            port = (PortMapping("TCP", 80, 18081),)
            for pod in ("left-1", "left-2"):
                mapped = port if pod == "left-1" else ()
                sandbox_id = await driver.run_sandbox(sandbox(node, pod, port_mappings=mapped))
                container_id = await driver.create_container(sandbox_id, container(pod, "c", *FOREVER))
                await driver.start_container(container_id)
            return driver.paths

    places = asyncio.run(busy())
    bystander = subprocess.Popen(["sleep", "1000"])
    try:
        before = find_machine_resources(places.instance, [places])
        assert before.cgroups
        assert before.shim_sockets
        os.kill(node.process.pid, signal.SIGKILL)
        assert node.purge() == []
        after = find_machine_resources(places.instance, [places])
        assert bystander.poll() is None
    finally:
        bystander.kill()
        bystander.wait()
    assert not node.data_dir.exists()
    assert [line for line in after.mounts if str(node.data_dir) in line] == []
    assert [process for process in after.processes if str(node.data_dir) in " ".join(process.argv)] == []
    assert (after.cgroups, after.shim_sockets, after.pids_in_cgroups) == ([], [], [])
    assert [name for name in after.cni_results if places.instance in name] == []
    assert [socket for socket in before.shim_sockets if os.path.lexists(socket)] == []
    links = json.loads(subprocess.run(["ip", "-j", "link"], capture_output=True, text=True, timeout=10).stdout)
    assert [link["ifname"] for link in links] == ["lo"]
    assert after.tables == []
