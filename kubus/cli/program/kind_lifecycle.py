"""Creates and deletes the clusters of `kubus kind` with the code of `kubus up` and `kubus down`.

That code joins the namespaces of a rootless cluster, which a process cannot leave. It therefore runs in a child,
except on macOS, which has neither namespaces nor a safe fork.
"""

import contextlib
import functools
import io
import os
import signal
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path

import click

from kubus import progress
from kubus.api.config import ClusterConfig
from kubus.cli.program.kind_conventions import VERBOSITY_KEY, log
from kubus.cli.shared_options import DATA_DIR_KEY, exit_on_error, fail, prepare_real_nodes
from kubus.cluster import exits
from kubus.cluster.keys import kubeconfig, user_kubeconfig
from kubus.cluster.machine import confinement, node_choice
from kubus.cluster.up.report import ConsoleReport
from kubus.kind import KindError, clusters, real_kind, suite
from kubus.path_checks import path_exists
from kubus.runtime.config import ConfigError, LoadedConfig
from kubus.runtime.process.forking import IS_FORK_SAFE
from kubus.runtime.supervisor.datadir import default_data_dir, has_provider
from kubus.runtime.system.ownership import is_being_purged
from kubus.runtime.system.user_namespace import is_rootless

STOP_TIMEOUT_S = 60.0  # the default of `kubus down`
NODE_ADDRESS_ADVICE = (
    "Node ports respond on localhost. To reach them at a Node's InternalIP, create the cluster as root or with "
    "KUBUS_PROVIDER=docker, which is `provider: docker` in the GitHub action."
)


class _KindReport(ConsoleReport):
    def actor(self, name: str, what: str, detail: str) -> None:
        if what != "serving" or click.get_current_context().meta.get(VERBOSITY_KEY):
            super().actor(name, what, detail)

    def ready(self, facts: dict[str, str]) -> None:
        self.phases.close()
        self.note(f" Ready after {facts['seconds']}s: {facts['server']}, {facts['nodes']}")


def create_cluster(
    name: str, loaded: LoadedConfig[ClusterConfig], output: str, wait_s: float, *, retain: bool, in_docker: bool
) -> None:
    """Start a cluster and make its context current. Unless `retain` is set, a failure or a signal deletes it."""
    data_dir = clusters.data_dir_of(name)
    if is_being_purged(data_dir):  # the deletion was interrupted
        delete_cluster(name, output)
    with _sigterm_as_interrupt(), clusters.claim(name) as lock:

        def start() -> None:
            if IS_FORK_SAFE:
                os.close(lock)  # the cluster's processes outlive this command
            _start(loaded, data_dir, wait_s, in_docker)

        try:
            log(f'Creating cluster "{name}" ...')
            _remove_stale_context(name, output, is_deletion=False)
            has_started = _succeeds_in_child(data_dir, start)
            suite.record_creation(data_dir)
            if not has_started:
                raise KindError(f"its files are in {data_dir}" if retain else "use --retain to keep its logs")
            export_kubeconfig(name, output)
        except KindError, KeyboardInterrupt:
            if not retain:
                delete_cluster(name, "")
            raise


@contextlib.contextmanager
def _sigterm_as_interrupt() -> Iterator[None]:
    """A cancelled CI job gets SIGTERM."""
    previous = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, previous)


def prefers_containers() -> bool:
    with exit_on_error(node_choice.NodesUnavailableError):
        return node_choice.preferred_provider() == "docker"


def uses_containers() -> bool:
    """If no provider works, the start with the preferred one reports why, after any errors in the config."""
    confinement.undo_ip_netns_mounts(default_data_dir())
    try:
        choice = node_choice.choose_nodes("real", None)
    except node_choice.NodesUnavailableError:
        return prefers_containers()
    if choice.obstacle:
        log(f"The nodes run in Docker, because {choice.obstacle}")
    return choice.provider == "docker"


def _start(loaded: LoadedConfig[ClusterConfig], data_dir: Path, wait_s: float, in_docker: bool) -> None:
    begun = time.monotonic()
    from kubus.cli.lifecycle import up
    from kubus.cluster.up.detach import run_detached
    from kubus.cluster.up.kubernetes_version import with_version
    from kubus.cluster.up.options import UpOptions
    from kubus.cluster.up.plan import with_absolute_paths

    report = _KindReport(sys.stderr)
    report.data_dir, report.keeps_failed_cluster = data_dir, False  # `create_cluster` says what it keeps
    if in_docker:
        from kubus.cli.provider import kind

        kind.start(loaded, data_dir, report, begun)
        return
    try:
        config = with_version(with_absolute_paths(up.with_machine_defaults(loaded, data_dir, None, None, report)))
    except ConfigError as error:
        fail(str(error))
    if obstacle := prepare_real_nodes(config, data_dir, install_missing=False, report=log):
        message = node_choice.with_remedies(f"this machine cannot run containers: {obstacle}", simulation="")
        fail(message.replace("kubus up --install-missing", "kubus kind install DIRECTORY --install-missing"))
    up.enter_node_namespaces_and_cgroup(config, data_dir, report)
    if is_rootless():
        log(NODE_ADDRESS_ADVICE)
    options = UpOptions(config, data_dir, begun, detached=True, min_ready_timeout_s=wait_s)
    raise SystemExit(run_detached(options, report))


def delete_cluster(name: str, output: str) -> None:
    """Delete a cluster if it exists, with its entries in the kubeconfig `output` and those that it was exported to."""
    from kubus.cli.lifecycle import down
    from kubus.cluster.purge import purge

    if not clusters.exists(name):
        return
    data_dir = clusters.data_dir_of(name)
    nodes = clusters.nodes_in(data_dir)
    try:
        purge.check_can_purge(data_dir)
    except purge.PurgeError as error:
        raise KindError(f'failed to delete cluster "{name}": {error}') from error
    down.check_lock_is_own(data_dir)
    if path_exists(kubeconfig.path(data_dir)):
        user_kubeconfig.remove_named_cluster_context(data_dir, log, _selected_kubeconfigs(output))

    def purge_quietly() -> None:
        with contextlib.redirect_stdout(io.StringIO()):
            down.purge_cluster(data_dir, STOP_TIMEOUT_S, yes=True)

    if not _succeeds_in_child(data_dir, purge_quietly):
        raise KindError(f'failed to delete cluster "{name}"')
    if nodes:
        log(f"Deleted nodes: {quoted_list(nodes)}")


def delete_cluster_and_stale_context(name: str, output: str) -> None:
    """As in kind, a deletion frees the name in the kubeconfig, even if the cluster is already gone.

    A suite deletes only the clusters of suites, which include those that an interrupted run has left.
    """
    if suite.temporary_data_dir() and not suite.creator_of(clusters.data_dir_of(name)):
        log(f'Nothing was deleted: inside this run, "{name}" is the temporary cluster, which is removed at the end.')
        return
    delete_cluster(name, output)
    _remove_stale_context(name, output, is_deletion=True)


def _remove_stale_context(name: str, output: str, *, is_deletion: bool) -> None:
    """A deletion must free the name for a user who has stopped Docker. `kind export kubeconfig` can restore it."""
    why_kept = functools.partial(real_kind.why_cluster_may_exist, name, is_silence_enough=is_deletion)
    user_kubeconfig.remove_foreign_context(f"kind-{name}", _selected_kubeconfigs(output), log, why_kept)


def _selected_kubeconfigs(output: str) -> list[str]:
    listed = [output] if output else os.environ.get("KUBECONFIG", "").split(os.pathsep)
    return list(filter(None, listed)) or [str(user_kubeconfig.default_kubeconfig())]


def quoted_list(names: list[str]) -> str:
    return "[" + " ".join(f'"{name}"' for name in names) + "]"


def render_kubeconfig(name: str, *, internal: bool = False) -> str:
    data_dir = clusters.selected_data_dir(name) or clusters.data_dir_of(name)
    if internal and clusters.is_temporary(name):
        raise KindError("--internal: the temporary cluster is not on the Docker network kind; omit the flag")
    if internal and not has_provider(data_dir):
        raise KindError(
            "--internal: the nodes are not on a Docker network; create the cluster with KUBUS_PROVIDER=docker, or set "
            "networking.apiServerAddress to an address that the client can reach, and omit the flag"
        )
    if not clusters.node_names(name):
        raise KindError(f'could not locate any control plane nodes for cluster named "{name}"; select one with --name')
    if internal:
        from kubus.cli.provider.kind import render_internal_kubeconfig

        return render_internal_kubeconfig(data_dir)
    try:
        text = user_kubeconfig.render_admin_kubeconfig(data_dir)
    except user_kubeconfig.KubeconfigUpdateError as error:
        raise KindError(str(error)) from error
    return suite.with_context_name(text, f"kind-{name}") if clusters.is_temporary(name) else text


def export_kubeconfig(name: str, output: str, *, internal: bool = False) -> None:
    path = Path(output) if output else user_kubeconfig.default_kubeconfig()
    text = render_kubeconfig(name, internal=internal)
    data_dir = clusters.selected_data_dir(name) or clusters.data_dir_of(name)
    try:
        user_kubeconfig.merge_and_select_context(data_dir, text, path, log)
    except user_kubeconfig.KubeconfigUpdateError as error:
        raise KindError(str(error).replace("--output", "--kubeconfig")) from error
    log(f'Set kubectl context to "kind-{name}"')


def _succeeds_in_child(data_dir: Path, work: Callable[[], None]) -> bool:
    """Call a function that reports its own errors and exits, as commands do."""
    if not IS_FORK_SAFE:
        return _succeeds(data_dir, work)
    sys.stderr.flush()
    if pid := os.fork():
        try:
            return os.waitpid(pid, 0)[1] == 0
        except KeyboardInterrupt:  # the child must not continue while the caller deletes its work
            with contextlib.suppress(ProcessLookupError, ChildProcessError):
                os.kill(pid, signal.SIGTERM)
                os.waitpid(pid, 0)
            raise
    status = exits.FAILURE
    try:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        progress.enable(sys.stderr)
        status = exits.OK if _succeeds(data_dir, work) else exits.FAILURE
    finally:
        os._exit(status)


def _succeeds(data_dir: Path, work: Callable[[], None]) -> bool:
    meta = click.get_current_context().meta
    meta[DATA_DIR_KEY] = data_dir
    try:
        work()
    except SystemExit as end:
        return not end.code
    except Exception:  # noqa: BLE001 - the caller reports the failure, and deletes an unfinished cluster
        traceback.print_exc()
        return False
    finally:
        del meta[DATA_DIR_KEY]
    return True
