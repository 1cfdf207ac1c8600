"""A cluster that is prepared for many runs of a scenario, and is reset between them."""

import contextlib
import itertools
import threading
from collections.abc import Callable, Iterator, Sequence
from fnmatch import fnmatchcase
from typing import Any

import msgspec

from kubus.actors.apiserver.fault_injection.messages import RecordRequest
from kubus.actors.kubelet.messages import ExecResponse, HttpResponse, ScriptRequest
from kubus.api.config import ClusterConfig
from kubus.api.errors import ApiError
from kubus.api.meta import Object
from kubus.bus import Client, Request
from kubus.cluster.machine.node_choice import NodesUnavailableError, with_remedies
from kubus.explore.operators import CLASS_ROLE, OperatorSpec
from kubus.explore.pod_proxy import PodProxy
from kubus.explore.scenario import Action, ActionError, ExplorationError, PodLabels, Scenario, apply_leniently
from kubus.explore.stand_in.operator import StandIn
from kubus.harness.clean_state import CleanState
from kubus.harness.cluster import ResettableCluster
from kubus.harness.launched_cluster import CommandFailedError
from kubus.harness.temporary import start_on_chosen_nodes

REQUEST_TIMEOUT_S = 60.0  # generous, because a busy machine must not end an exploration
_REACTING_ROLES = ("state", "controller-manager", "scheduler", "kubelet")


def adapt_config(config: ClusterConfig, operator: OperatorSpec, disabled_controllers: Sequence[str]) -> ClusterConfig:
    """Return a config with the operator's actor, and without the controllers that the operator replaces."""
    replace = msgspec.structs.replace
    if disabled_controllers:
        disabled = [*(config.controllers.disabled or ()), *disabled_controllers]
        config = replace(config, controllers=replace(config.controllers, disabled=disabled))
    if operator.actor.partition("@")[0] == "controller-manager":  # an operator's requests are recognized by one user
        config = replace(config, controllers=replace(config.controllers, use_service_account_credentials=msgspec.UNSET))
    if ":" in operator.actor:
        name, node = next(iter(config.nodes.items()))
        config = replace(
            config, nodes=config.nodes | {name: replace(node, actors=node.actors | {CLASS_ROLE: operator.actor})}
        )
    return config


def split_definitions(setup: Sequence[Action]) -> tuple[list[Object], Sequence[Action]]:
    """Return the CRDs of a setup, and the actions that remain to be done in a cluster that has them."""
    definitions = [obj for action in setup for obj in action.objects if obj["kind"] == "CustomResourceDefinition"]
    if len({crd["metadata"]["name"] for crd in definitions}) < len(definitions):  # each run repeats the upgrade
        return definitions, setup

    def only_defines(action: Action) -> bool:
        return bool(action.objects) and all(obj in definitions for obj in action.objects)

    return definitions, list(itertools.dropwhile(only_defines, setup))  # any other action may change a CRD


def start_cluster(config: ClusterConfig, *, real: bool) -> ResettableCluster:
    """Start a temporary cluster. Raises ExplorationError."""
    nodes, obstacle = "real" if real else "simulated", "an exploration cannot use nodes in Docker containers"
    try:
        return start_on_chosen_nodes(ResettableCluster, nodes, msgspec.to_builtins(config), docker_obstacle=obstacle)
    except NodesUnavailableError as error:
        raise ExplorationError(with_remedies(f"real nodes are required, but {error}", simulation="")) from error
    except CommandFailedError as error:
        raise ExplorationError(f"cannot start a cluster: {error}") from error


class Testbed:
    """Each run begins with the objects that the cluster has when the testbed is created."""

    def __init__(self, cluster: ResettableCluster, scenario: Scenario, operator: OperatorSpec) -> None:
        self.cluster = cluster
        self.scenario = scenario
        servers = cluster._names.work_of_role("apiserver")
        if len(servers) != 1 or not cluster._names.of_role("state"):
            raise ExplorationError("fault exploration needs one API server process and the built-in datastore")
        self._server = servers[0]
        if scenario.responses and cluster.real:
            raise ExplorationError("only simulated Pods have scripted responses, but this cluster runs containers")
        installation = operator.installation
        self.operator = (
            StandIn(operator, cluster, installation, scenario.servers) if installation else operator.create(cluster)
        )
        self._script = ScriptRequest(
            tuple(response for response in scenario.responses if isinstance(response, ExecResponse)),
            tuple(response for response in scenario.responses if isinstance(response, HttpResponse)),
        )
        if self._script.http and operator.command:
            self.operator.proxy = PodProxy(self._script.http, self.operator.connections.append)
        self._pids = [actor.pid for actor in cluster.status().values() if actor.role in _REACTING_ROLES]
        self._clean: CleanState | None = None
        self._setup = scenario.setup  # the part that each run repeats
        self._is_used = False
        self.is_resumable = False  # whether the previous run has left its operator running, and the cluster quiet

    def request(self, request: Request) -> Any:
        return self.operator.cluster._actor_client.request(self._server, request, timeout_s=REQUEST_TIMEOUT_S)

    @contextlib.contextmanager
    def separate_connection(self) -> Iterator[None]:
        """Use other clients for the recording and the operator, while a step uses `cluster` in another thread."""
        second = self.operator.cluster = self.cluster._connect_again()
        try:
            yield
        finally:
            self.operator.cluster = self.cluster
            second.close()

    def is_busy(self, is_runnable: Callable[[int], bool]) -> bool:
        return any(map(is_runnable, (*self.operator.pids(), *self._pids))) or self.operator.is_starting()

    def begin_run(self, cancelled: threading.Event, command_timeout_s: float) -> None:
        """Reset the cluster, run the setup, and begin a recording. The operator is not running afterwards."""
        if self.is_resumable:
            self.end_run()
        if not self._is_used:
            self.operator.kill()
            self.operator.release()
        self.cluster._writer.run(self._reset if self._is_used else self._save_baseline)
        self._is_used = True
        self._send_script(self._script)
        try:
            for action in self._setup:
                action.perform(self.cluster, cancelled, command_timeout_s)
        except ActionError as error:
            raise ExplorationError(f"the setup failed: {error}") from error
        self.operator.prepare()
        self.request(RecordRequest(self.operator.user, self.operator.service_ports))
        self.operator.kill()

    def observe(self, resource: str, obj: Object) -> None:
        """Take note of a new or changed object. A running Pod gets those of its scripted labels that it lacks."""
        self.operator.observe(resource, obj)
        if resource != "pods" or obj.get("status", {}).get("phase") != "Running":
            return
        name, namespace, labels = obj["metadata"]["name"], obj["metadata"]["namespace"], dict[str, str]()
        for entry in self.scenario.responses:
            if isinstance(entry, PodLabels) and fnmatchcase(name, entry.pod):
                labels = entry.labels | labels
        if missing := {key: labels[key] for key in labels.keys() - obj["metadata"].get("labels", {}).keys()}:
            patch = {"metadata": {"labels": missing}}
            try:
                self.operator.cluster._with_api(lambda api: api.patch("pods", name, patch, namespace))
            except ApiError as error:
                if error.code != 404:
                    raise ExplorationError(f"cannot label the Pod {namespace}/{name}: {error}") from error

    def disturb(self, resource: str, obj: Object, patch: Object | None) -> bool:
        """Patch an object as another client, or delete it if there is no patch. Return False if that is rejected."""
        name, namespace = obj["metadata"]["name"], obj["metadata"].get("namespace")
        try:
            if patch is None:
                self.cluster.delete(resource, name, namespace)
            else:
                self.cluster._with_api(lambda api: api.patch(resource, name, patch, namespace))
        except ApiError:  # the operator's webhook may protect the object
            return False
        return True

    def end_run(self) -> None:
        self.is_resumable = False
        self.operator.kill()
        self.request(RecordRequest())
        self.operator.release()

    def restore(self) -> None:
        """Return a cluster that outlives the exploration to the state that it had before."""
        self._send_script(ScriptRequest())
        if self._clean is not None:
            self.cluster._writer.run(self._reset)
        if self.operator.spec.actor:
            self.operator.start()

    def install_definitions(self) -> None:
        """Apply the setup's CRDs before the first run, so that they survive each reset and are compiled only once."""
        definitions, self._setup = split_definitions(self.scenario.setup)
        for definition in definitions:
            apply_leniently(self.cluster, definition)

    def _send_script(self, script: ScriptRequest) -> None:
        if self.scenario.responses:
            for kubelet in self.cluster._names.work_of_role("kubelet"):
                self.cluster._actor_client.request(kubelet, script, timeout_s=REQUEST_TIMEOUT_S)

    async def _save_baseline(self, client: Client) -> None:
        self._clean = CleanState(client, self.cluster._names, self.cluster.data_dir, resets_custom_objects=True)
        await self._clean.keep()

    async def _reset(self, client: Client) -> None:
        assert self._clean is not None, "the first run saves the baseline"
        await self._clean.restore()
