"""Starts, stops, upgrades, reconfigures, extends and purges a cluster in containers.

Each operation holds the lock of the host's data directory, and can be killed at any point and repeated. All functions
raise ProviderError, LockError and OSError.
"""

import contextlib
import functools
import importlib
import io
import itertools
import os
import secrets
import subprocess
import tarfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

from kubus import progress
from kubus.api.addresses import Address, connectable_address
from kubus.api.config import ClusterConfig, PortMappingConfig
from kubus.cluster import exits, named_clusters
from kubus.cluster.keys import kubeconfig
from kubus.cluster.keys.pki_files import ADMIN_RSA
from kubus.cluster.locking.machine_lock import machine_lock
from kubus.cluster.provider import (
    boundary,
    container_layer,
    contents,
    daemon,
    docker,
    host_checks,
    host_files,
    host_network,
    layout,
    node_image,
    reconfiguration,
    record,
    resources,
    verification,
)
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.host_ports import FreePorts
from kubus.cluster.provider.record import UNFINISHED_CHANGE, Machine, Record
from kubus.cluster.up.records import CONFIG_RECORD, last_config_path, write_config_records
from kubus.runtime import release
from kubus.runtime.supervisor.datadir import DataDir, has_provider
from kubus.runtime.system.deletion import DOCKER_KINDS
from kubus.runtime.system.files import atomic_write, write_if_changed

CLIENT_FILES = ("ca.crt", f"{ADMIN_RSA}.crt", f"{ADMIN_RSA}.key")  # in pki/; the kubeconfig is made from them
LOST_IMAGE_ADVICE = (
    "To give the cluster another image and keep its data, create one with `kubus node image`, and run "
    "`kubus up --node-image IMAGE`"
)

Reporter = Callable[[str], None]


def create(
    data_dir: Path, config: ClusterConfig, image: str | None, report: Reporter, *, is_being_restored: bool = False
) -> None:
    """Record a new cluster, unless there is one. Also raises DataDirError."""
    if not has_provider(data_dir):
        _check_has_no_cluster(data_dir)
        layout.require_supported(config, data_dir)
        with _meanwhile(node_image.build_inputs):
            for problem in daemon.require_usable():
                report(f"Warning: {problem}.")
        if config.kind_name:
            resources.check_kind_name_is_free(config.kind_name)
        new = Record(
            secrets.token_hex(16), docker.daemon_id(), str(data_dir), node_image.provide(image, report), config
        )
        new.is_being_restored = is_being_restored
        named_clusters.create_clusters_directory(data_dir)
        with contextlib.closing(DataDir(data_dir)), machine_lock(data_dir, report):
            if not has_provider(data_dir):
                _check_has_no_cluster(data_dir)
                release.record_release(data_dir)
                record.save(data_dir, new)


@contextlib.contextmanager
def _meanwhile(preparation: Callable[[], object]) -> Iterator[None]:
    """Use the time in which the block only waits for Docker."""
    with ThreadPoolExecutor(1) as thread:
        preparing = thread.submit(preparation)
        yield
        preparing.result()


def _check_has_no_cluster(data_dir: Path) -> None:
    if last_config_path(data_dir):
        message = f"the cluster in {data_dir} does not run in containers; choose another one with --name"
        raise ProviderError(message, exits.BAD_CONFIG)


@contextlib.contextmanager
def locked(data_dir: Path, report: Reporter) -> Iterator[LockedCluster]:
    with machine_lock(data_dir, report) as lock:
        recorded = record.load(data_dir)
        assert lock is not None, "the directory exists, and this process had not locked it"
        creator = resources.Creator(recorded, lock)
        # A daemon's ID can change, and Podman's does with each request. The cluster's label identifies it too.
        if docker.daemon_id() != recorded.daemon_id and not any(map(creator.existing, DOCKER_KINDS)):
            raise ProviderError(
                "this cluster was created in another Docker daemon; select that one with `docker context use` or "
                f"DOCKER_HOST. If it no longer exists, delete the directory {data_dir}"
            )
        yield LockedCluster(data_dir, recorded, creator, report)


class LockedCluster:
    """A cluster whose lock this process holds."""

    def __init__(self, data_dir: Path, recorded: Record, creator: resources.Creator, report: Reporter) -> None:
        self.record = recorded
        self._data_dir, self._docker, self._report = data_dir, creator, report

    def up(
        self, config: ClusterConfig | None, image: str | None, on_progress: Reporter, *, is_port_fixed: bool
    ) -> None:
        """Start the cluster, after any upgrade or change of its config. A config that does not start is undone."""
        self._check_can_start()
        recorded, settings = self.record, None
        if config is not None and config != recorded.requested:
            layout.require_supported(config, self._data_dir)
            if recorded.machines:
                ports = FreePorts(config, is_any=False)
                ports.taken |= {port.host_port for machine in recorded.machines for port in machine.ports}
                settings = reconfiguration.plan(recorded, config, ports.choose, is_port_fixed=is_port_fixed)
            else:
                recorded.requested = config
        # An upgrade cannot be undone, so it follows the checks of the config.
        self._begin_upgrade(image, replaces_containers=settings is not None)
        if settings is not None:
            self._begin_change(settings)
        recorded.check_image_is_supported()
        try:
            self._start_machines(on_progress, is_port_fixed=is_port_fixed)
        except ProviderError as error:
            if not recorded.fallback:
                raise
            self._report(f"Returning to the previous config, because {error}")
            self._undo_change(on_progress)
            raise ProviderError(f"the cluster runs with its previous config, because {error}", error.status) from error
        if recorded.history and recorded.history.fallback:
            recorded.history.fallback = None
            self.save()

    def _begin_change(self, settings: record.Settings) -> None:
        if self.record.release != release.VERSION:
            raise ProviderError(
                f"Kubus {release.VERSION} cannot change the config of containers that run Kubus {self.record.release}; "
                "use the newer release for both, with `kubus up --node-image IMAGE`",
                exits.BAD_CONFIG,
            )
        is_replaced = reconfiguration.begin(self.record, settings)
        self.save()
        if is_replaced:
            self._report("Replacing containers to change the config. Their data is kept, and all Pods restart.")

    def _undo_change(self, on_progress: Reporter) -> None:
        reconfiguration.revert(self.record)
        self.save()
        try:
            self._start_machines(on_progress)
        except ProviderError as error:
            raise ProviderError(
                "the previous config did not start either; remove the cause, and repeat the command. The volumes "
                f"were kept: {error}",
                error.status,
            ) from error

    def check_has_one_config(self) -> None:
        """Raise ProviderError while some machines may run with another config than the recorded one."""
        if self.record.fallback or (self.record.history and any(each.is_outdated for each in self.record.machines)):
            raise ProviderError(UNFINISHED_CHANGE)

    def _begin_upgrade(self, image: str | None, *, replaces_containers: bool) -> None:
        """Give the cluster another image if the user names one, or if its own is outdated or lost.

        Nothing changes before the daemon has the image. From then on, every start continues the upgrade.
        """
        recorded, image = self.record, self._provide_image(image, replaces_containers)
        is_older = release.is_older(recorded.release)
        if image is None or (image == recorded.image and not is_older):
            return
        change = f"from Kubus {recorded.release} to {release.VERSION}" if is_older else f"to the image {image}"
        self._report(f"Upgrading the containers {change}. All Pods restart.")
        recorded.image, recorded.release = image, release.VERSION
        for machine in recorded.machines:
            machine.is_outdated = True
        release.record_release(self._data_dir)
        record.save(self._data_dir, recorded)

    def _provide_image(self, named: str | None, replaces_containers: bool) -> str | None:
        """Return an image of this release that the daemon has, or None if the recorded one stays."""
        recorded, chosen = self.record, named or os.environ.get(node_image.IMAGE_VARIABLE)
        if release.is_older(recorded.release):
            is_replaced = chosen != recorded.image if chosen else recorded.has_standard_image
        else:
            is_replaced = named not in (None, recorded.image)
        if not is_replaced and not self._misses_image(replaces_containers):
            return None
        if release.is_older(release.VERSION, recorded.release):
            raise ProviderError(f"the containers need an image of Kubus {recorded.release}; install that release")
        if chosen or recorded.has_standard_image:
            return node_image.provide(chosen, self._report)
        try:
            return node_image.provide(recorded.image, self._report)
        except ProviderError as error:
            raise ProviderError(f"{error}. {LOST_IMAGE_ADVICE}") from error

    def _misses_image(self, replaces_containers: bool) -> bool:
        """Return whether a container must be created from an image that is gone."""
        if node_image.exists(self.record.image):
            return False
        machines, existing = self.record.machines, resources.containers(self.record)
        is_complete = machines and all(not machine.is_outdated and machine.name in existing for machine in machines)
        return replaces_containers or not is_complete

    def _check_can_start(self) -> None:
        self._check_not_being_purged()
        if self.record.is_being_restored:
            raise ProviderError("`kubus snapshot restore` into this cluster was interrupted: run it again")

    def _check_not_being_purged(self) -> None:
        if self.record.is_being_purged:
            raise ProviderError("a purge of this cluster has not finished; complete it with `kubus down --purge`")

    def begin_restore(self) -> None:
        """Mark the cluster, and remove its containers. The next ones get an image of this release."""
        self._check_not_being_purged()
        self._begin_upgrade(None, replaces_containers=True)
        if self.record.release != release.VERSION:
            raise ProviderError(self.record.describe_release_mismatch().removeprefix("Warning: "))
        release.record_release(self._data_dir, release.VERSION)  # an earlier release would repeat it without volumes
        self.record.is_being_restored = True
        self.remove_containers()

    def remove_containers(self) -> None:
        for machine in self.record.machines:
            machine.is_outdated = True
        record.save(self._data_dir, self.record)
        self._remove_outdated_containers()

    def provide_network(self) -> None:
        if not self._docker.existing("network"):  # `docker system prune` removes that of a stopped cluster
            self._docker.create_network(self.record.subnet)

    def remove_network(self) -> None:
        self._docker.remove("network")

    def _remove_outdated_containers(self) -> None:
        if outdated := [machine for machine in self.record.machines if machine.is_outdated]:
            self.stop(resources.STOP_TIMEOUT_S)
        for machine in outdated:
            self._remove_container(machine)
            machine.is_outdated = False
            record.save(self._data_dir, self.record)

    def _remove_container(self, machine: Machine) -> None:
        """Remove a stopped container. The copy is recorded first, or a repeated call would take the files for lost."""
        if container := resources.containers(self.record).get(machine.name):
            self._copy_files_into_volume(machine, container.id)
        else:
            self._report_lost_files(machine)
        if not machine.has_files_in_volume:
            machine.has_files_in_volume = True
            record.save(self._data_dir, self.record)
        self._docker.remove("container", machine.name)

    def _copy_files_into_volume(self, machine: Machine, container: str) -> None:
        try:
            copies = self._despite_mount_slots(
                machine,
                lambda: container_layer.copy_into_node(self._docker.run, container, self.record, machine),
                lambda refusal: container_layer.copy_through_image(self._docker, container, self.record, machine),
            )
        except ProviderError as error:
            raise ProviderError(
                f"the files of {machine.name} were not copied into its volume, so its container was kept; remove "
                f"the cause, and repeat the command: {error}"
            ) from error
        self._report_copies(machine, copies)

    def _report_copies(self, machine: Machine, copies: list[Path]) -> None:
        for line in container_layer.describe_copy(copies):
            self._report(f"{machine.name}: {line}")

    def _despite_mount_slots[T](self, machine: Machine, action: Callable[[], T], if_refused: Callable[[str], T]) -> T:
        """If `action` fails and the daemon refuses the mount slots, call `if_refused` with the daemon's error."""
        try:
            return self._after_repair_if_needed(machine, action)
        except ProviderError:
            if not (refusal := self._docker.slot_refusal(machine)):
                raise
        return if_refused(refusal)

    def _after_repair_if_needed[T](self, machine: Machine, action: Callable[[], T]) -> T:
        """A container that was killed just as its node removed a shared file has a mount without a source."""
        try:
            return action()
        except ProviderError:
            if not self._docker.repair_mounts(machine):
                raise
        return action()

    def _report_lost_files(self, machine: Machine) -> None:
        if machine.has_joined and machine.has_role("kubelet") and not machine.has_files_in_volume:
            self._report(
                f"Warning: the data of the hostPath and local volumes of {machine.name} is lost. An earlier release "
                f"kept it in the container {self.record.container(machine)}, which has been removed."
            )

    def _start_machines(self, on_progress: Reporter, *, is_port_fixed: bool = False) -> None:
        """Create and start what is missing, and wait until every machine is ready."""
        recorded = self.record
        for name in [machine.name for machine in recorded.machines if machine.has_left]:
            self.remove_machine(name)
        self._remove_outdated_containers()
        if is_new := not recorded.machines:
            with (
                _meanwhile(lambda: importlib.import_module("kubus.cluster.provider.bundles")),
                _meanwhile(docker.mtu_options),
            ):
                self.plan(is_port_fixed=is_port_fixed)
        else:
            self.provide_network()
        for problem in host_checks.of_subnet(recorded.subnet):
            self._report(f"Warning: {problem}.")
        with ThreadPoolExecutor(len(recorded.machines) + 1) as threads:
            bundling = threads.submit(self._provide_bundles)
            start_container = functools.partial(self.start_container, existing=self.prepare_containers(is_new=is_new))
            containers = list(threads.map(start_container, recorded.machines))
            bundling.result()
        # Machines are appended, so those of an interrupted `add_worker` are the last ones that have not joined.
        count = max(
            (n for n, machine in enumerate(recorded.machines, 1) if machine.has_joined), default=len(containers)
        )
        for machine in self._start_supervisors(recorded.machines[:count], containers[:count], on_progress):
            if machine is recorded.machines[0]:
                self._write_kubeconfig(containers[0])
        self.mark_joined(recorded.machines[:count])
        for machine, container in zip(recorded.machines[count:], containers[count:], strict=True):
            self._join(machine, container, on_progress)

    def stop(self, timeout_s: float) -> bool:
        """Stop the containers, and return whether any ran."""
        found = resources.containers(self.record).values()
        if found:  # also those that the daemon is about to restart
            self._docker.run("stop", "-t", str(round(timeout_s)), *(container.id for container in found))
        return any(container.is_running or container.is_paused for container in found)

    def objects(self) -> dict[str, list[str]]:
        """Return what `remove_objects` removes as "KIND NAME", each with the user's data in it."""
        existing = {kind: self._docker.existing(kind) for kind in DOCKER_KINDS}
        return contents.of_objects(self._docker, self.record, existing)

    def data_outside_snapshots(self) -> dict[str, str]:
        return contents.outside_snapshots(self._docker, self.record)

    def volumes(self) -> list[contents.Volumes]:
        return [contents.volumes_in(self._docker, name) for name in self._docker.existing("volume")]

    def remove_objects(self) -> None:
        self.record.is_being_purged = True
        record.save(self._data_dir, self.record)
        for kind in DOCKER_KINDS:
            self._docker.remove(kind)

    def add_worker(self, name: str, like: str | None) -> None:
        from kubus.cluster.keys.machine_bundle import parse_bundle  # loads the cryptography library

        self.check_has_one_config()
        recorded = self.record
        recorded.check_image_is_supported()
        first = resources.require_running(resources.running_containers(recorded), recorded.machines[0])
        machine = next((each for each in recorded.machines if name in each.nodes), None)
        if machine is not None and machine.has_joined:
            raise ProviderError(f"node {name} already exists")
        if not node_image.exists(recorded.image):
            raise ProviderError(f"Docker no longer has the image {recorded.image}. {LOST_IMAGE_ADVICE}")
        if machine is None:
            kept_number = recorded.kept_number(name, self._docker.existing("volume"))
            number = kept_number or recorded.last_number + 1
            address = layout.address_of(recorded.subnet, number)
            words = ["node", "add", name, f"--address={address}", *([f"--like={like}"] if like else [])]
            bundle = _finish(_start_in(first, "kubus", *words))  # also checks the arguments
            config = parse_bundle(bundle).config
            assert config is not None
            machine = Machine(name, number, {name: config.nodes[name]}, bundle=bundle.decode())
            machine.has_files_in_volume, machine.has_rejoined = True, bool(kept_number)
            if kept_number:  # without its config, the machine joins with the bundle instead of its revoked keys
                self._docker.run_in_volume(recorded.volume(machine), "rm", "--force", CONFIG_RECORD)
                self._report(f"{name} gets the data in the Docker volume {recorded.volume(machine)}.")
            recorded.last_number = max(recorded.last_number, number)
            recorded.machines.append(machine)
            self.save()
        self._join(machine, self.start_container(machine, self.prepare_containers()), self._report)

    def _join(self, new: Machine, container: str, on_progress: Reporter) -> None:
        """Start an added worker, with the images of the others."""
        from kubus.cluster.provider.image_transfer import copy_images  # loads protobuf

        workers = [each.name for each in self.record.machines if each.has_joined and each.has_role("kubelet")]
        running = resources.running_containers(self.record)
        with progress.waiting(f"Copying the images to {new.name}"):
            copy_images({name: running[name] for name in workers if name in running}, new.name, container)
        for name in sorted(set(workers) - running.keys()):
            self._report(f"Warning: {name} is not running, so {new.name} lacks any image that only it has.")
        self.mark_joined([*self._start_supervisors([new], [container], on_progress)])

    def mark_joined(self, machines: Sequence[Machine]) -> None:
        for machine in machines:
            machine.has_joined, machine.bundle = True, ""
        self.save()

    def remove_machine(self, node: str) -> dict[str, list[str]]:
        """Remove the container of a node that has left the cluster. Return its volume, which stays, as in `objects`."""
        machine = self.record.machine_of(node)
        machine.has_left = True
        record.save(self._data_dir, self.record)
        if container := resources.containers(self.record).get(machine.name):
            self._docker.run("stop", container.id)
        self._remove_container(machine)
        self.record.machines.remove(machine)
        self.save()
        kept = [name for name in self._docker.existing("volume") if name == self.record.volume(machine)]
        return contents.of_objects(self._docker, self.record, {"volume": kept})

    def save(self) -> None:
        record.save(self._data_dir, self.record)
        write_config_records(self._data_dir, layout.config_for_clients(self.record), ())

    def plan(self, *, is_port_fixed: bool = False, preferred_subnet: str = "") -> None:
        """Create the network, and choose the addresses and ports of the machines."""
        recorded, config = self.record, self.record.requested
        wanted = getattr(config, layout.client_actor(config)[0])
        recorded.machines = []  # the ports of an unfinished restore are free again
        record.save(self._data_dir, recorded)
        chooser = FreePorts(config, is_any=wanted.port == 0)
        port = wanted.port if wanted.port and is_port_fixed else chooser.choose(wanted.port)
        chooser.taken.add(port)
        recorded.subnet, recorded.api = self._docker.create_first_network(preferred_subnet), Address(wanted.bind, port)
        if conflict := layout.describe_subnet_conflict(config, recorded.subnet):
            self._docker.remove("network")
            raise ProviderError(conflict, exits.BAD_CONFIG)
        api = PortMappingConfig(layout.API_PORT, port, wanted.bind)
        recorded.machines = layout.plan_machines(config, recorded.subnet, api, chooser.choose)
        recorded.last_number = recorded.machines[-1].number
        for machine in recorded.machines:
            machine.has_files_in_volume = True
        self.save()

    def prepare_containers(self, *, is_new: bool = False) -> dict[str, resources.Container]:
        """Create what the containers share with the host and other clusters, and return those that exist."""
        for mount in (mount for machine in self.record.machines for mount in layout.bind_mounts(machine)):
            # The path may be one of the daemon's virtual machine. If that lacks it too, Docker says so.
            with contextlib.suppress(OSError):
                mount.source.mkdir(parents=True)
        if self.record.requested.kind_name:
            self._docker.create_kind_network()
        return {} if is_new else resources.containers(self.record)

    def start_container(self, machine: Machine, existing: Mapping[str, resources.Container]) -> str:
        """Return the container's ID. Threads may call this for different machines."""
        if machine.name not in existing:
            self._report_lost_files(machine)
        # The first attempt can leave a container that it has created.
        listings = itertools.chain([existing], map(resources.containers, [self.record]))

        def start() -> str:
            return self._start(machine, next(listings).get(machine.name))

        if (found := existing.get(machine.name)) and (found.is_running or found.is_paused):
            return self._after_repair_if_needed(machine, start)  # it must not be replaced under its Pods
        return self._despite_mount_slots(machine, start, functools.partial(self._start_without_slots, machine))

    def _start_without_slots(self, machine: Machine, refusal: str) -> str:
        self._report(
            f"Warning: {machine.name} starts without the mounts for `docker cp`, which Docker refuses: {refusal}"
        )
        if found := resources.containers(self.record).get(machine.name):
            self._report_copies(
                machine, container_layer.copy_through_image(self._docker, found.id, self.record, machine)
            )
            self._docker.remove("container", machine.name)
        container = self._docker.create_container(machine, has_slots=False)
        return self._start(machine, resources.Container(container, is_running=False, is_paused=False))

    def _start(self, machine: Machine, found: resources.Container | None) -> str:
        config = self.record.requested
        if not found and not self.record.history and not config.kind_name and not host_files.config_files(config):
            return self._docker.create_container(machine, starts=True)  # a call costs a twentieth of a second
        container = found.id if found else self._docker.create_container(machine)
        if config.kind_name:
            self._docker.connect_to_kind_network(container)
        host_files.copy_config_files(container, config)
        if self.record.history and not (found and (found.is_running or found.is_paused)):
            files = reconfiguration.config_files(self.record, machine)
            self._docker.run("cp", "-", f"{container}:/", stdin=host_files.archive_of(files, 0o600))
        self._docker.run("unpause" if found and found.is_paused else "start", container)
        return container

    def _provide_bundles(self) -> None:
        if not any(machine.bundle or machine.has_joined for machine in self.record.machines):
            from kubus.cluster.provider.bundles import generate_bundles  # loads the cryptography library

            bundles = generate_bundles(self.record, self._data_dir)
            for machine in self.record.machines:
                machine.bundle = bundles[machine.name]
            self.save()

    def _start_supervisors(
        self, machines: Sequence[Machine], containers: Sequence[str], on_progress: Reporter
    ) -> Iterator[Machine]:
        """Yield each machine when it is ready.

        The machines start together, because they wait for each other. So the first failure ends the wait.
        """
        known, verified = set[str](), set[str]()
        with self._without_failing_for_cache():
            known.update(verification.load(self.record.daemon_id))
        network = self._host_network()
        variables = {verification.VARIABLE: " ".join(known), **network.node_variables(self.record)}
        starting = progress.waiting("Starting the nodes in their containers", total=len(machines))
        with starting as work, ThreadPoolExecutor(len(machines)) as threads, contextlib.ExitStack() as clients:
            starts = {}
            for machine, container in zip(machines, containers, strict=True):
                admitted = boundary.node_variables(self.record.requested, machine)
                client = _start_in(container, "kubus-node", "up", variables=variables | admitted)
                clients.callback(client.kill)  # the start in the container continues
                starts[threads.submit(_finish, client, network.certificates + machine.bundle.encode())] = machine
            for start in as_completed(starts):
                machine = starts[start]
                try:
                    notes = start.result()
                except ProviderError as error:
                    raise ProviderError(f"{machine.name} did not start: {error}", error.status) from error
                for line in notes.decode(errors="replace").splitlines():
                    if line.startswith(verification.LINE_PREFIX):
                        verified.add(line.removeprefix(verification.LINE_PREFIX))
                    else:
                        self._report(f"{machine.name}: {line}")
                on_progress(f"{machine.name} is ready in the container {self.record.container(machine)}.")
                work.advance()
                yield machine
        if new := verified - known:  # they replace those of an earlier image or kernel
            with self._without_failing_for_cache():
                verification.save(self.record.daemon_id, new)

    def _host_network(self) -> host_network.HostNetwork:
        network = host_network.of_shell()
        for warning in network.warnings:
            self._report(f"Warning: {warning}.")
        return network

    @contextlib.contextmanager
    def _without_failing_for_cache(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            self._report(f"Each new node tests its container runtime, because {error.filename}: {error.strerror}")

    def _write_kubeconfig(self, container: str) -> None:
        """Fetch the administrator's current certificate, and write the files from which a kubeconfig is rendered."""
        assert self.record.api is not None
        config, pki = layout.config_for_clients(self.record), self._data_dir / "pki"
        actor = self._data_dir / "actors" / "@".join(layout.client_actor(config))
        for directory in (pki, actor):
            directory.mkdir(parents=True, exist_ok=True)
        write_if_changed(actor / "endpoint", str(connectable_address(self.record.api)))
        words = ("tar", "--create", f"--directory={self.record.data_dir}/pki", *CLIENT_FILES)
        content = _finish(_start_in(container, *words))
        with tarfile.open(fileobj=io.BytesIO(content)) as archive:
            for name in CLIENT_FILES:
                file = archive.extractfile(name)
                assert file is not None
                atomic_write(pki / name, file.read(), kubeconfig.FILE_MODE)
        kubeconfig.write(self._data_dir, config)


def _start_in(container: str, *words: str, variables: Mapping[str, str] | None = None) -> subprocess.Popen[bytes]:
    pipe, variables = subprocess.PIPE, variables or {}
    command = docker.command("exec", "--interactive", *(f"--env={name}" for name in variables), container, *words)
    return subprocess.Popen(command, env={**os.environ, **variables}, stdin=pipe, stdout=pipe, stderr=pipe)


def _finish(client: subprocess.Popen[bytes], stdin: bytes = b"") -> bytes:
    """Return a command's output. The error of a failure has its messages and its exit status."""
    output, errors = client.communicate(stdin)
    if client.returncode:
        message = errors.decode(errors="replace").strip().removeprefix("kubus: ")
        raise ProviderError(message or f"`docker exec` exited with status {client.returncode}", client.returncode)
    return output
