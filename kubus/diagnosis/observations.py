"""Asks a Pod's kubelet what it has observed, and puts that into words.

A kubelet that is simulated, silent or forbidden to the caller reports nothing. The rules then
have only the Pod's status and Events, and claim less.
"""

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import ip_address
from itertools import takewhile
from typing import TYPE_CHECKING
from urllib.parse import urlencode

import msgspec

from kubus.actors.kubelet.messages import SIMULATED_RUNTIME_NAME
from kubus.api.addresses import Address
from kubus.api.meta import rfc3339
from kubus.api.monitoring.targets import is_actor_pod
from kubus.api.objects.pods import MIRROR_ANNOTATION, all_containers, container_statuses, pod_ips
from kubus.api.pod_reports import (
    DENIALS_PATH,
    REPORT_PATH,
    SETUP_PATH,
    TRAFFIC_PATH,
    Denial,
    Inspection,
    Limits,
    Notice,
    PodReport,
    Setup,
    Socket,
    Step,
    StepName,
    Traffic,
)
from kubus.diagnosis.facts import Facts, Query, seconds_of
from kubus.diagnosis.model import joined, listed
from kubus.runtime.objects import Object, ReadOnlyObject

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod

MAX_COMMAND_LENGTH = 160  # a longer command is a script, which would bury the rest of a cause
HEAVY_THROTTLING = 0.5  # the share of scheduling periods from which a CPU limit is worth mentioning
_SHELL = re.compile(r"(.*/)?(a|ba|da|k|z)?sh")


def is_simulated(pod: Pod | Object) -> bool:
    """Return whether a Pod's containers were started by a simulated node."""
    prefix = f"{SIMULATED_RUNTIME_NAME}://"
    return any(status.get("containerID", "").startswith(prefix) for status in container_statuses(pod))


def kubelet_uid(pod: Pod) -> str:
    """The UID of a static Pod differs from that of its mirror."""
    return (pod["metadata"].get("annotations") or {}).get(MIRROR_ANNOTATION) or pod["metadata"]["uid"]


def report_of(pod: Pod, facts: Facts) -> PodReport:
    return report_from(_observing_node(pod), kubelet_uid(pod), facts)


def report_from(node: str, uid: str, facts: Facts) -> PodReport:
    return msgspec.convert(_ask_kubelet(node, REPORT_PATH, {"uid": [uid]}, facts), PodReport)


def setup_of(pod: Pod, container: str, facts: Facts, *, with_hidden: bool) -> Setup:
    parameters = {"uid": [kubelet_uid(pod)], "container": [container], "hidden": ["true"] if with_hidden else []}
    return msgspec.convert(_ask_kubelet(_observing_node(pod), SETUP_PATH, parameters, facts), Setup)


def denial_of(pod: Pod, facts: Facts) -> Denial | None:
    answers = facts.ask(Query(DENIALS_PATH)) if _observing_node(pod) else []
    denial = answers[0].get(pod["metadata"]["uid"]) if answers else None
    return msgspec.convert(denial, Denial) if denial else None


def traffic_of(pod: Pod, facts: Facts) -> Traffic:
    return traffic_on([pod], facts)


def traffic_on(pods: Sequence[Pod], facts: Facts) -> Traffic:
    """Return the traffic of Pods that have the same `traffic_node`."""
    parameters = {"ip": [ip for pod in pods for ip in pod_ips(pod)]}
    return msgspec.convert(_ask_kubelet(traffic_node(pods[0]), TRAFFIC_PATH, parameters, facts), Traffic)


def traffic_node(pod: Pod) -> str:
    """Return "" if no node can tell the Pod's packets from others."""
    return _observing_node(pod) if pod_ips(pod) and not pod["spec"].get("hostNetwork") else ""


def _observing_node(pod: Pod) -> str:
    return "" if is_simulated(pod) or is_actor_pod(pod) else pod["spec"].get("nodeName", "")


def _ask_kubelet(node: str, path: str, parameters: Mapping[str, list[str]], facts: Facts) -> object:
    answers = facts.ask(Query(path, "", node, urlencode(parameters, doseq=True))) if node else []
    return answers[0] if answers else {}


def notices_of(pod: Pod, facts: Facts) -> Iterator[Notice]:
    """Yield a Pod's Events, first as the kubelet remembers them, and then as the API has them. Each is newest first."""
    yield from report_of(pod, facts).notices
    for event in facts.events(pod):
        container = event["involvedObject"].get("fieldPath", "").partition("{")[2].removesuffix("}")
        is_warning, at_s = event.get("type") == "Warning", seconds_of(event.get("lastTimestamp"))
        yield Notice(container, event.get("reason", ""), event.get("message", ""), is_warning, at_s)


def latest_notice(pod: Pod, container: str, pattern: str, facts: Facts, since_s: float = 0.0) -> Notice | None:
    """Search the messages of a container's Events, because only those say which probe an Event is about."""
    for notice in notices_of(pod, facts):
        if notice.container == container and re.search(pattern, notice.message):
            return notice if notice.at_s >= since_s else None
    return None


def current_step(pod: Pod, facts: Facts) -> Step | None:
    return next((step for step in report_of(pod, facts).steps if step.ended_s is None), None)


def describe_step(step: Step, pod: Pod) -> str:
    since = f"since {rfc3339(step.began_s)}"
    if step.name == StepName.STOP:
        return f"container {step.container} has not exited {since}, when it got its stop signal"
    spec = container_named(pod, step.container)
    hooks = spec.get("lifecycle") or {}
    details: dict[str, str] = {
        StepName.IMAGE: spec.get("image", ""),
        StepName.POST_START: describe_handler(hooks.get("postStart") or {}),
        StepName.PRE_STOP: describe_handler(hooks.get("preStop") or {}),
    }
    owner = step.container and f" of container {step.container}"
    return joined(f"the kubelet has waited {since} for the {step.name}{owner}", details.get(step.name))


def container_named(pod: Pod, name: str) -> Container:
    return {each["name"]: each for each in all_containers(pod["spec"])}.get(name) or {}


def describe_handler(handler: ReadOnlyObject) -> str:
    """Describe the action of a probe or a lifecycle hook."""
    if http := handler.get("httpGet"):
        request = f"GET {http.get('path', '/')} on port {http['port']}"
        return f"{request} of the host {http['host']}" if "host" in http else request
    if socket := handler.get("tcpSocket") or handler.get("grpc"):
        return f"port {socket['port']}"
    if pause := handler.get("sleep"):
        return f"sleep {pause['seconds']}"
    words = (handler.get("exec") or {}).get("command") or []
    text = command if len(command := " ".join(words)) <= MAX_COMMAND_LENGTH else f"{words[0]} ..."
    return "; ".join(filter(None, [text, describe_ignored_words(words)]))


def command_of(container: Container) -> list[str]:
    """Empty if the image's entrypoint runs."""
    return [*container["command"], *(container.get("args") or ())] if container.get("command") else []


def describe_command(container: Container) -> str:
    is_shown = 0 < len(" ".join(words := command_of(container))) <= MAX_COMMAND_LENGTH
    return f"its command is {json.dumps(words, ensure_ascii=False)}" if is_shown else ""


def describe_ignored_words(words: Sequence[str]) -> str:
    """A shell runs only the first word after -c. Further words are lost unless that script uses its parameters."""
    if not (words and _SHELL.fullmatch(words[0])):
        return ""
    options = list(takewhile(lambda word: word.startswith("-"), words[1:]))
    script, *rest = words[1 + len(options) :] or [""]
    has_script = any(re.fullmatch(r"-[a-z]{0,8}c[a-z]{0,8}", each) for each in options) and not options[-1].endswith(
        "o"
    )
    if not (has_script and rest) or re.search(r"\$\{?[\d@*#]", script):
        return ""
    shown = listed(repr(word) if len(word) <= MAX_COMMAND_LENGTH else "a script" for word in rest)
    return f"the shell runs only the first word after -c, and does not pass it {shown}"


def port_number(port: int | str, containers: Iterable[Container], protocol: str = "TCP") -> int | None:
    declared = (each for container in containers for each in container.get("ports") or ())
    named = (each for each in declared if (each.get("name"), each.get("protocol", "TCP")) == (port, protocol))
    return port if isinstance(port, int) else next((each["containerPort"] for each in named), None)


def describe_closed_port(pod: Pod, inspection: Inspection, port: int, protocol: str = "TCP") -> str:
    """Return why a port of the Pod's address accepts nothing, or "" if it is open."""
    on_port = [each for each in inspection.listeners if each.port == port]
    own = [each for each in on_port if each.protocol == protocol]
    if protocol == "SCTP" or any(not ip_address(each.ip).is_loopback for each in own):  # SCTP is not inspected
        return ""
    if own:
        return f"the Pod listens only on the loopback address {listed(map(format_socket, own))}, not on its own IP"
    if others := on_port or open_ports(pod, inspection):
        return f"nothing listens on port {port}/{protocol}, only on {listed(map(format_socket, others))}"
    return f"nothing listens on port {port}/{protocol}"


def open_ports(pod: Pod, inspection: Inspection) -> list[Socket]:
    """Return the sockets on which the Pod is known to serve. A client's UDP socket looks like a server's."""
    return [each for each in inspection.listeners if each.protocol == "TCP" and not pod["spec"].get("hostNetwork")]


def format_socket(socket: Socket) -> str:
    return f"{Address(socket.ip, socket.port)}/{socket.protocol}"


def describe_limit(pod: Pod, container: Container, resource: str) -> str:
    if not (limit := ((container.get("resources") or {}).get("limits") or {}).get(resource)):
        return f"the {resource} of its Pod or node"
    defaults = (pod["metadata"].get("annotations") or {}).get("kubernetes.io/limit-ranger", "")
    is_default = re.search(rf"{resource}[^;]* limit for (init )?container {container['name']}(;|$)", defaults)
    text = f"its {resource} limit of {limit}"
    if is_default:
        text += " (the default of a LimitRange)"
    volumes = [each["name"] for each in pod["spec"].get("volumes") or () if (each.get("emptyDir") or {}).get("medium")]
    if volumes and resource == "memory":
        text += f", which includes the emptyDir {listed(volumes)} in memory"
    return text


def reached_limits(pod: Pod, container: Container, inspection: Inspection | None) -> Iterator[str]:
    limits = (inspection and inspection.limits.get(container["name"])) or Limits()
    if limits.oom_kills:
        yield f"one of its processes was OOM-killed for exceeding {describe_limit(pod, container, 'memory')}"
    if limits.throttled_share >= HEAVY_THROTTLING:
        yield f"it is throttled most of the time by {describe_limit(pod, container, 'cpu')}"
