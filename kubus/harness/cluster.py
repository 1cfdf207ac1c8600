"""The cluster object that tests use: a running cluster, its Kubernetes API, and the reset between tests."""

import asyncio
import copy
import datetime
import os
import warnings
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

import msgspec

from kubus.api.client import ApiClient
from kubus.api.config import ClusterConfig
from kubus.api.meta import key_of
from kubus.api.supervisor_messages import ADVANCE_TIMEOUT_S
from kubus.bus.blocking import BlockingClient
from kubus.bus.client import Client
from kubus.bus.errors import BusError
from kubus.cluster.client import connection
from kubus.cluster.client.actor_problems import fetch_problems
from kubus.cluster.client.manifests import Manifest, apply_object, parse_manifest
from kubus.cluster.machine.runtime_choice import FALLBACK_NOTICE
from kubus.cluster.machine.simulate import has_real_nodes, with_simulated_nodes
from kubus.cluster.time_advance.client import advance_time, settle
from kubus.cluster.up.kubernetes_version import version_of, with_version
from kubus.cluster.up.plan import load_cluster, with_absolute_paths, with_overrides
from kubus.harness import failure_report, network, pod_access, waiting
from kubus.harness.clean_state import CleanState
from kubus.harness.launched_cluster import CommandFailedError, LaunchedCluster
from kubus.harness.pull_proxy import PullProxy, with_pull_proxy
from kubus.harness.resource_names import request_resource
from kubus.harness.uptime import UptimeObserver
from kubus.harness.wait_loop import DEFAULT_WAIT_TIMEOUT_S, Waiter, WaitError
from kubus.runtime.objects import Object
from kubus.verdict import Verdict


def load_cluster_config(path: Path | None, root: Path, kubernetes_version: str | None = None) -> ClusterConfig:
    """Load the user's config, or the built-in default. Raises ConfigError.

    `python_path` is resolved against both the working directory and the project's `root`.
    """
    config = with_version(load_cluster(path).value, requested=kubernetes_version)
    config = msgspec.structs.replace(config, kubernetes_version=version_of(config))  # it is a new cluster's config
    directories = dict.fromkeys(
        str((place / directory).absolute()) for directory in config.python_path for place in (Path(), root)
    )
    return with_absolute_paths(msgspec.structs.replace(config, python_path=list(directories)))


def adapt_config_for_tests(config: ClusterConfig, address: str, *, real: bool) -> str:
    """Return the cluster config as text, adapted so that several test clusters can run on one machine.

    The API server is bound to `address`. A simulated cluster also uses free ports.
    """
    if not real:
        config = with_overrides(with_simulated_nodes(config), port=0)
    listeners = {
        "apiserver": msgspec.structs.replace(config.apiserver, bind=address),
        "balancer": msgspec.structs.replace(config.balancer, bind=address),
    }
    made: ClusterConfig = msgspec.structs.replace(config, **listeners)
    return msgspec.json.format(msgspec.json.encode(made), indent=2).decode()


MAX_VERDICTS = 1000  # a long-running script forgets the earlier ones
IMAGE_TIMEOUT_S = 600.0  # allows for an image of several GiB on a slow disk
DATASTORE_WRITER_IDENTITY = "apiserver@clean-state"  # a bus identity with an API server's write access to the datastore

Result = TypeVar("Result")


class Cluster(connection.Cluster):
    """A `kubus.Cluster` for tests. See docs/reference/python-api.md.

    real        whether containers run; if false, the nodes are simulated
    kubeconfig  the path of a kubeconfig for any Kubernetes client
    verdicts    the verdict of each `wait` of the current test
    """

    def __init__(
        self, *, real: bool, config: Path | None = None, root: Path = Path(), kubernetes_version: str | None = None
    ) -> None:
        """Start a cluster. `root` is the root directory of the user's project."""
        wanted = load_cluster_config(config, root, kubernetes_version)
        self.kubernetes_version = version_of(wanted)
        self.real = real and has_real_nodes(wanted)
        self._is_rootless = self.real and os.geteuid() != 0
        if self._is_rootless:  # its API server listens on the host
            wanted = with_overrides(wanted, port=0)
        is_isolated = self.real and not self._is_rootless
        self._pull_proxy: PullProxy | None = None
        self.verdicts: deque[Verdict] = deque(maxlen=MAX_VERDICTS)
        self._launched = LaunchedCluster(
            lambda address: adapt_config_for_tests(
                with_pull_proxy(wanted, address) if is_isolated else wanted, address, real=self.real
            ),
            network.create_namespace_with_veth if is_isolated else None,
            rootless=self._is_rootless,
        )
        self.kubeconfig = self._launched.data_dir / "kubeconfig"
        try:
            if self._launched.network:
                self._pull_proxy = PullProxy(wanted, self._launched.network.path)
                self._pull_proxy.open_ports()
            lines = self._launched.up().splitlines()
            self.fallback_reason = next((line for line in lines if line.endswith(FALLBACK_NOTICE)), "")
            self.real = self.real and not self.fallback_reason
            super().__init__(self._launched.data_dir)
            self._names = connection.load_actor_directory(self.data_dir, self._run_dir)
            self._writer = BlockingClient(DATASTORE_WRITER_IDENTITY)
            self._clean: CleanState | None = None
            self._api: ApiClient | None = None
            self.keep()
            self._mark_start_of_test()
        except BaseException:
            self._purge_and_clean_up()
            raise

    def apply(self, manifest: Manifest) -> list[Object]:
        """Apply the objects from a file, a directory, a multi-line YAML string or mappings, and return them.

        Conflicting fields are taken over, as with `kubectl apply --server-side --force-conflicts`.
        """
        return [self._with_api(partial(apply_object, obj=obj)) for obj in parse_manifest(manifest, warnings.warn)]

    def get(self, resource: str, name: str, namespace: str | None = "default") -> Object:
        """Return an object of a resource such as "pods", "deploy" or "deployments.apps". Raises ApiError.

        `namespace` is ignored for a cluster-scoped resource.
        """
        return self._with_resource(resource, namespace, lambda api, found, scope: api.get(found, name, scope))

    def objects(self, resource: str, namespace: str | None = None, *, label_selector: str = "") -> list[Object]:
        """List the objects of a resource, in one namespace or in all. Raises ApiError."""
        listed = self._with_resource(
            resource, namespace, lambda api, found, scope: api.list(found, scope, label_selector=label_selector)
        )
        return [*listed["items"]]

    def delete(self, resource: str, name: str, namespace: str | None = "default") -> None:
        """Delete an object. Raises ApiError."""
        self._with_resource(resource, namespace, lambda api, found, scope: api.delete(found, name, scope))

    def wait(
        self,
        target: str | Mapping[str, Any] | float | None = None,
        name: str | None = None,
        condition: waiting.Condition = None,
        *,
        namespace: str | None = "default",
        deleted: bool = False,
        limit_s: float = DEFAULT_WAIT_TIMEOUT_S,
    ) -> Any:
        """Wait for one object, given as a mapping or by its resource and name, and return it.

        `condition` is a condition type such as "Ready" or "Ready=False", or a predicate. By default, the object must
        exist, and a Pod or workload must be ready and stay up. Without an object, wait for all Pods and workloads,
        of which there must be one; a number as the only argument is `limit_s`. Raises WaitError on timeout.
        """
        __tracebackhide__ = True

        async def wait_with(client: Client) -> Object | None:
            api = ApiClient(client, self._names.work_of_role("apiserver"))
            actors = partial(failure_report.describe_custom_actors, client, self._names, self.data_dir)
            waiter = Waiter(api, UptimeObserver(), actors, self.verdicts.append)
            return await waiter.wait(target, name, condition, namespace=namespace, deleted=deleted, limit_s=limit_s)

        with connection.create_blocking_client(self.data_dir) as second:  # a predicate may use the first meanwhile
            try:
                return second.run(wait_with)
            except WaitError as error:
                raise error.with_traceback(None) from None

    def logs(
        self,
        pod: pod_access.PodTarget,
        *,
        namespace: str = "default",
        container: str = "",
        previous: bool = False,
        tail: int | None = None,
    ) -> str:
        """Return a container's log. `pod` is a Pod's name, a TYPE/NAME such as "deployment/web", or an object."""
        found, _ = self._with_api(lambda api: pod_access.find_pod(api, pod, namespace))
        return self._with_api(lambda api: pod_access.read_log(api, found, container, previous=previous, tail=tail))

    def exec(
        self,
        pod: pod_access.PodTarget,
        *command: str,
        namespace: str = "default",
        container: str = "",
        stdin: str = "",
        limit_s: float = DEFAULT_WAIT_TIMEOUT_S,
    ) -> str:
        """Run a command in a container and return its output. Raises AssertionError if it fails or times out."""
        __tracebackhide__ = True
        if not command or not all(isinstance(word, str) for word in command):
            raise TypeError('pass the command as separate strings, as in exec("web", "ls", "/")')
        found, _ = self._with_api(lambda api: pod_access.find_pod(api, pod, namespace))
        endpoint = self._kubelet_endpoint(found)
        run = partial(pod_access.run_in_container, endpoint=endpoint, pod=found, container=container, command=command)
        subject = f"{' '.join(command)} in Pod {key_of(found)}"
        try:
            status, stdout, stderr = self._actor_client.run(
                lambda client: asyncio.wait_for(run(client, stdin=stdin), limit_s)
            )
        except TimeoutError:
            raise CommandFailedError(f"{subject}: timed out after {limit_s:g} s") from None
        if status:
            raise CommandFailedError(f"{subject}: exit {status}\n{stdout}\n{stderr}")
        return stdout

    def port_forward(
        self, pod: pod_access.PodTarget, port: int | str, *, namespace: str = "default"
    ) -> AbstractContextManager[int]:
        """Return a context manager that forwards a free port at 127.0.0.1 to a Pod, and provides the port's number."""
        found, named = self._with_api(lambda api: pod_access.find_pod(api, pod, namespace))
        number = pod_access.container_port(found, named, port)
        return pod_access.forward_port(self.data_dir, self._kubelet_endpoint(found), found, number)

    def settle(self, *, timeout_s: float = ADVANCE_TIMEOUT_S) -> None:
        """Wait until all actors of a simulated cluster have reacted to all changes, so that a test can assert once.

        Raises ValueError with real nodes, and TimeoutError, which names the unfinished work, after `timeout_s`.
        """
        settle(self, timeout_s)

    def advance_time(self, seconds: float, *, timeout_s: float = ADVANCE_TIMEOUT_S) -> datetime.datetime:
        """Move a simulated cluster's clock forward, run what falls due, and return its time once it is quiet.

        See docs/guides/time.md. Raises ValueError, or TimeoutError after `timeout_s` of real time.
        """
        return advance_time(self, seconds, timeout_s)

    def load(self, archive: str | os.PathLike[str]) -> None:
        """Import an image archive, such as the output of `docker save`, into all nodes except simulated ones."""
        if not Path(archive).is_file():
            raise FileNotFoundError(archive)
        if self.real:
            self._launched.kubus("image", "import", os.fspath(archive), limit_s=IMAGE_TIMEOUT_S)

    def build(
        self,
        folder: str | os.PathLike[str],
        name: str,
        *,
        dockerfile: str | os.PathLike[str] | None = None,
        arguments: Mapping[str, str] | None = None,
        target: str = "",
        cache: bool = True,
        secrets: Mapping[str, str | os.PathLike[str]] | None = None,
    ) -> None:
        """Build an image from a directory and import it into all nodes. `secrets` maps secret IDs to files.

        With simulated nodes, the Dockerfile is only validated. Raises BuildError, a ValueError, if it is invalid or
        unsupported.
        """
        from kubus.images.dockerfile import load_dockerfile  # few tests build images

        named = Path(dockerfile) if dockerfile is not None else None
        load_dockerfile(Path(folder), named, arguments, target)
        if self.real:
            words = ["--file", os.fspath(named)] if named is not None else []
            words += ["--target", target] if target else []
            words += [] if cache else ["--no-cache"]
            words += [word for pair in (arguments or {}).items() for word in ("--build-arg", "=".join(pair))]
            secret_options = (f'id={key},"src={os.fspath(file)}"' for key, file in (secrets or {}).items())
            words += [word for secret in secret_options for word in ("--secret", secret)]
            self._launched.kubus("image", "build", os.fspath(folder), name, *words, limit_s=IMAGE_TIMEOUT_S)

    def run(self, *command: str, stdin: str = "") -> str:
        """Run a command in a network namespace that reaches the cluster's Services and Pods, and return its output."""
        shell = self._launched.command("shell", "--") if self._is_rootless else []
        return self._launched.run(*shell, *command, stdin=stdin).stdout

    def kubectl(self, *words: str, stdin: str = "") -> str:
        """Run kubectl, which must be installed, and return its output."""
        return self._launched.kubectl(*words, stdin=stdin)

    def environment(self) -> dict[str, str]:
        """Return the environment in which kubectl, kubus and `kubus.connect()` find this cluster."""
        return self._launched.environment()

    def picture(self) -> str:
        """Return diagnostics for a failed test: actors, custom resources, Warning Events, logs and history."""
        actors = {"Actors": self._describe_actors()}
        objects, redactor = self._with_api(failure_report.read_api_sections)
        history = {} if failure_report.INCOMPLETE in objects else {"Recent history": self._describe_history()}
        logs = failure_report.read_actor_logs(self.data_dir, self._log_sizes)
        return failure_report.format_report(actors | objects | history | logs, redactor)

    def keep(self) -> None:
        """Save the current objects as the baseline that the cluster is reset to before each test."""
        self._writer.run(lambda client: self._get_clean_state(client).keep())

    def clean(self) -> None:
        """Reset the cluster to its baseline. Raises ResetTimeoutError or BusError."""
        self._writer.run(lambda client: self._get_clean_state(client).restore())
        if self._pull_proxy:
            self._pull_proxy.open_ports()
        self._mark_start_of_test()

    def end(self) -> None:
        """Stop the cluster and remove all its resources."""
        self.close()
        self._writer.close()
        self._purge_and_clean_up()

    def _purge_and_clean_up(self) -> None:
        try:
            self._launched.purge()
        finally:
            if self._pull_proxy:
                self._pull_proxy.close()
            self._launched.forget()

    def _connect_again(self) -> "Cluster":
        """Return this cluster with new clients, because a blocking client serves one thread. The caller closes it."""
        second = copy.copy(self)
        connection.Cluster.__init__(second, self.data_dir)
        second._api = None
        return second

    def _with_api(self, work: Callable[[ApiClient], Coroutine[Any, Any, Result]]) -> Result:
        async def run_with_client(client: Client) -> Result:
            if self._api is None:
                self._api = ApiClient(client, self._names.work_of_role("apiserver"))
            return await work(self._api)

        return self._actor_client.run(run_with_client)

    def _with_resource(
        self, resource: str, namespace: str | None, send: Callable[[ApiClient, str, str | None], Awaitable[Result]]
    ) -> Result:
        return self._with_api(lambda api: request_resource(api, resource, namespace, partial(send, api)))

    def _get_clean_state(self, client: Client) -> CleanState:
        if self._clean is None:
            self._clean = CleanState(client, self._names, self.data_dir)
        return self._clean

    def _kubelet_endpoint(self, pod: Object) -> str:
        return self._names.work(self._with_api(lambda api: pod_access.find_real_kubelet(api, pod)))

    def _mark_start_of_test(self) -> None:
        """Keep the log entries and writes of earlier tests out of `picture`."""
        self.verdicts.clear()
        self._log_sizes = failure_report.log_sizes(self.data_dir)
        listed = self._with_api(lambda api: api.list("namespaces", limit=1))
        self._start_revision = int(listed["metadata"]["resourceVersion"])

    def _describe_history(self) -> list[str]:
        try:
            revisions = self.recent_history(failure_report.MAX_REVISIONS)
        except BusError as error:
            return [f"cannot read the history: {error}"]
        return failure_report.describe_history(revisions, self._start_revision)

    def _describe_actors(self) -> list[str]:
        try:
            actors = self.status().values()
        except BusError as error:
            return [f"the supervisor did not respond: {error}"]
        lines = []
        for actor in actors:
            problems = fetch_problems(self._client, self._run_dir, actor)
            lines += [f"{actor.name}: {problem}" for problem in problems]
            if actor.health != "serving" and not problems:
                lines.append(f"{actor.name}: {actor.health}" + (actor.reason and f": {actor.reason}"))
        return lines
