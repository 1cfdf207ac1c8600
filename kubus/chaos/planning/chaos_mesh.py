"""Translates the manifests of Chaos Mesh into faults of Pods. Their meaning follows its source, not its reference.

The structs below have only the fields that Kubus implements, so that any other field is refused by name.
"""

import math
import random
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any, Literal

import msgspec

from kubus.actors.kubelet.faults.messages import MAX_STRESS_WORKERS
from kubus.api.durations import parse_duration_s
from kubus.api.meta import Object
from kubus.chaos.faults import MAX_FAULT_DURATION_S, PodFault, build_pod_fault
from kubus.chaos.planning.workflows import Calendar, Experiment, Group, Node, Plan, Repetition, lay_out
from kubus.cluster.client.manifests import read_objects

API_VERSION = "chaos-mesh.org/v1alpha1"
NUMBER = r"[0-9]{1,15}(?:\.[0-9]{1,9})?"
PREFIXES = "kmgt"
MAX_NESTING = 32  # of a Workflow's templates; it also ends a cycle
CONTROL_ANNOTATIONS = ("experiment.chaos-mesh.org/pause", "workflow.chaos-mesh.org/abort")
NETEM_FIELDS = ("delay", "loss", "duplicate", "corrupt", "rate")  # Chaos Mesh combines them, whatever the action is
ADVICE_BY_KIND = {
    "IOChaos": "it changes single system calls, whereas the faults disk-slow, disk-stall and disk-fill affect a device",
    "StatusCheck": "use --probe",
    "Task": "use --probe for a check",
}

Number = str | int | float  # the schema has strings, which manifests often leave unquoted
Fields = dict[str, Any]  # of a fault, as `build_pod_fault` takes them
# Keys and values become parts of a selector's text, in which they must not be operators.
Word = Annotated[str, msgspec.Meta(pattern=r"\A[\w./:-]*\Z")]
Name = Annotated[str, msgspec.Meta(pattern=r"\A[\w./:-]+\Z")]  # the API ignores a term without a key


class _Section(msgspec.Struct, rename="camel", forbid_unknown_fields=True, kw_only=True):
    pass


class _Expression(_Section, kw_only=True):
    key: Word
    operator: Literal["In", "NotIn", "Exists", "DoesNotExist"]
    values: list[Word] = []


class _Selector(_Section, kw_only=True):
    namespaces: list[Name] = []
    label_selectors: dict[Name, Word] = {}
    expression_selectors: list[_Expression] = []
    annotation_selectors: dict[str, str] = {}
    field_selectors: dict[Name, Word] = {}
    pod_phase_selectors: list[Literal["Running"]] = []
    nodes: list[Name] = []
    node_selectors: dict[Name, Word] = {}
    pods: dict[Name, list[Name]] = {}


class _Pods(_Section, kw_only=True):
    selector: _Selector
    mode: Literal["one", "all", "fixed", "fixed-percent", "random-max-percent"]
    value: Number = ""


class _Spec(_Pods, kw_only=True):
    duration: str = ""


class _PodChaos(_Spec, kw_only=True):
    action: Literal["pod-kill", "pod-failure", "container-kill"]
    container_names: list[Name] = []
    grace_period: int = 0


class _Reorder(_Section, kw_only=True):
    reorder: Number
    correlation: Number = 0
    gap: int = 0


class _Delay(_Section, kw_only=True):
    latency: str
    jitter: str = "0ms"
    correlation: Number = 0
    reorder: _Reorder | None = None


class _Loss(_Section, kw_only=True):
    loss: Number
    correlation: Number = 0


class _Duplicate(_Section, kw_only=True):
    duplicate: Number
    correlation: Number = 0


class _Corrupt(_Section, kw_only=True):
    corrupt: Number
    correlation: Number = 0


class _Rate(_Section, kw_only=True):
    rate: str


class _Bandwidth(_Rate, kw_only=True):
    limit: Annotated[int, msgspec.Meta(ge=1)]
    buffer: Annotated[int, msgspec.Meta(ge=1)]
    peakrate: int | None = None
    minburst: int | None = None


class _NetworkChaos(_Spec, kw_only=True):
    action: Literal["partition", "bandwidth", "netem", "delay", "loss", "duplicate", "corrupt"]
    direction: Literal["to", "from", "both"] = "to"
    target: _Pods | None = None
    external_targets: list[str] = []
    device: Literal["eth0"] = "eth0"
    target_device: Literal["eth0"] = "eth0"
    delay: _Delay | None = None
    loss: _Loss | None = None
    duplicate: _Duplicate | None = None
    corrupt: _Corrupt | None = None
    rate: _Rate | None = None
    bandwidth: _Bandwidth | None = None


class _DnsChaos(_Spec, kw_only=True):
    action: Literal["error", "random"]
    patterns: list[str] = []
    container_names: list[Name] = []


class _CpuStressor(_Section, kw_only=True):
    workers: Annotated[int, msgspec.Meta(ge=1, le=MAX_STRESS_WORKERS)]
    load: Annotated[int, msgspec.Meta(ge=1, le=100)] = 100


class _MemoryStressor(_Section, kw_only=True):
    workers: Annotated[int, msgspec.Meta(ge=1)]  # they share `size`, so one process does the same
    size: str | int
    oom_score_adj: Annotated[int, msgspec.Meta(ge=0, le=1000)] = 0


class _Stressors(_Section, kw_only=True):
    cpu: _CpuStressor | None = None
    memory: _MemoryStressor | None = None


class _StressChaos(_Spec, kw_only=True):
    stressors: _Stressors
    container_names: list[Name] = []


class _Parent(_Section, kw_only=True):
    pod_chaos: Any = None
    network_chaos: Any = None
    dns_chaos: Any = None
    stress_chaos: Any = None

    def child_spec(self, kind: str) -> Any:
        """Return the field for a kind, which must be the only one that is set."""
        specs = {each: getattr(self, each.lower().replace("chaos", "_chaos"), None) for each in ALL_KINDS}
        if isinstance(self, _Schedule):
            del specs["Schedule"]  # that field is its cron expression
        if extra := [each for each, spec in specs.items() if spec is not None and each != kind]:
            raise ValueError(f"the type {kind} cannot have the spec of a {extra[0]}")
        return specs.get(kind)


class _Schedule(_Parent, kw_only=True):
    schedule: str
    type: str
    workflow: Any = None
    concurrency_policy: Literal["Forbid", "Allow"] = "Forbid"
    starting_deadline_seconds: Annotated[int, msgspec.Meta(ge=1, lt=2**32)] | None = None
    history_limit: int = 0  # of finished objects, which Kubus does not create


class _Template(_Parent, kw_only=True):
    name: Name
    template_type: str
    deadline: str = ""
    children: list[str] = []
    schedule: Any = None
    abort_with_status_check: bool = False  # has a meaning only for a StatusCheck


class _Workflow(_Section, kw_only=True):
    entry: str
    templates: list[dict[str, Any]]


def read_faults(
    paths: Sequence[Path],
    seed: int,
    namespace: str,
    default_s: float,
    limit_s: float | None,
    warn: Callable[[str], None],
    on_skip: Callable[[str], None] | None = None,
) -> Plan:
    """Return the faults of all manifests, which begin together. Raises OSError or ValueError.

    `default_s` is the duration of a fault or Schedule that has none, and nothing outlasts `limit_s`. A fault that
    never begins gets a warning, which also goes to `on_skip`.
    """
    rng = random.Random(seed)
    nodes: dict[tuple[str, str], Node] = {}
    for file, manifest, line in (found for path in paths for found in read_objects(path, warn, allow_pipe=True)):
        metadata = manifest["metadata"]
        name = f"{manifest['kind']}/{metadata.get('name') or metadata.get('generateName')}"
        own_namespace = metadata.get("namespace") or namespace
        try:
            if (own_namespace, name) in nodes:
                raise ValueError(f"{name} is defined twice")
            _check_manifest(manifest)
            reader = _Reader(own_namespace, rng, warn)
            nodes[own_namespace, name] = reader.read(name, manifest["kind"], manifest.get("spec"))
        except ValueError as error:
            raise ValueError(f"{file}, line {line}: {error}") from None
    if not nodes:
        raise ValueError("the files contain no manifests")

    def report_skip(reason: str) -> None:
        warn(reason)
        if on_skip is not None:
            on_skip(reason)

    return lay_out(list(nodes.values()), default_s, limit_s, report_skip)


def _check_manifest(manifest: Object) -> None:
    if manifest["apiVersion"] != API_VERSION:
        raise ValueError(
            f"the kind {manifest['kind']!r} of {manifest['apiVersion']!r} is not supported; use {API_VERSION}"
        )
    _check_kind(manifest["kind"], ALL_KINDS)
    if unknown := manifest.keys() - {"apiVersion", "kind", "metadata", "spec", "status"}:
        raise ValueError(f"the field {min(unknown)!r} is not supported")
    annotations = _convert("annotations", manifest["metadata"].get("annotations") or {}, dict[str, Any])
    if controls := [key for key in CONTROL_ANNOTATIONS if annotations.get(key) in ("true", True)]:
        raise ValueError(f"the annotation {controls[0]!r} is not supported")


def _check_kind(kind: object, supported: Sequence[str]) -> None:
    if kind not in supported:
        advice = ADVICE_BY_KIND.get(str(kind), f"use {', '.join(supported)}")
        raise ValueError(f"the kind {kind!r} is not supported; {advice}")


def _convert[T](name: str, spec: Any, spec_type: type[T]) -> T:
    try:
        converted: T = msgspec.convert(_without_nulls(spec), spec_type)
    except msgspec.ValidationError as error:
        problem = str(error).replace("Object contains unknown field", "Kubus does not support the field")
        problem = problem.replace("Invalid enum value", "Kubus does not support the value").replace("`$", "`spec")
        raise ValueError(f"{name}: {problem}") from None
    return converted


def _without_nulls(spec: Any) -> Any:
    """The API server drops such fields. Those inside a selector stay errors, because they would widen it."""
    return {key: value for key, value in spec.items() if value is not None} if isinstance(spec, dict) else spec


class _Reader:
    """Reads the specs of one manifest. The methods raise ValueError, which names what is invalid or not supported."""

    def __init__(self, namespace: str, rng: random.Random, warn: Callable[[str], None]) -> None:
        self._namespace, self._rng, self._warn = namespace, rng, warn

    def read(self, name: str, kind: str, spec: Any, in_workflow: bool = False) -> Node:
        if kind == "Workflow":
            return self._read_workflow(name, _convert(name, spec, _Workflow))
        if kind != "Schedule":
            return self._read_experiment(name, kind, _convert(name, spec, KINDS[kind][0]))
        if isinstance(spec, dict) and "type" in spec:
            _check_kind(spec["type"], [*KINDS] if in_workflow else [*KINDS, "Workflow"])
        schedule = _convert(name, spec, _Schedule)
        child = self.read(name, schedule.type, schedule.child_spec(schedule.type))
        deadline_s = schedule.starting_deadline_seconds or math.inf
        return Repetition(child, Calendar(schedule.schedule), schedule.concurrency_policy == "Allow", deadline_s)

    def _read_workflow(self, name: str, workflow: _Workflow) -> Node:
        templates = {str(template.get("name")): template for template in workflow.templates}
        if len(templates) < len(workflow.templates):
            raise ValueError(f"{name}: the names of its templates are not unique")
        nodes: dict[str, Node] = {}

        def read_template(key: str, depth: int) -> Node:
            if key not in templates:
                raise ValueError(f"{name} has no template {key!r}")
            if depth > MAX_NESTING:
                raise ValueError(f"{name}: the template {key!r} contains itself, or is nested too deeply")
            if key not in nodes:
                _check_kind(templates[key].get("templateType"), ["Serial", "Parallel", "Suspend", "Schedule", *KINDS])
                template = _convert(f"{name}/{key}", templates[key], _Template)
                children = [read_template(child, depth + 1) for child in template.children]
                nodes[key] = self._read_template(f"{name}/{key}", template, children)
            return nodes[key]

        entry = read_template(workflow.entry, 0)
        for key in sorted(templates.keys() - nodes.keys()):
            self._warn(f"{name}: the entry {workflow.entry!r} does not lead to the template {key!r}")
        return entry

    def _read_template(self, name: str, template: _Template, children: Sequence[Node]) -> Node:
        kind, spec = template.template_type, template.child_spec(template.template_type)
        deadline_s = _seconds("deadline", template.deadline) if template.deadline or kind == "Suspend" else math.inf
        if kind in ("Serial", "Parallel"):
            return Group(children, kind == "Serial", deadline_s)
        if children:
            raise ValueError(f"{name}: a template of the type {kind} cannot have children")
        children = [] if kind == "Suspend" else [self.read(name, kind, spec, in_workflow=True)]
        return Group(children, deadline_s=deadline_s, awaits_deadline=deadline_s < math.inf)

    def _read_experiment(self, name: str, kind: str, spec: _Spec) -> Experiment:
        fields: Fields = {"effect": KINDS[kind][1](spec)}
        if isinstance(spec, _NetworkChaos):
            targets = {host: re.fullmatch(r"([^:]+|\[.+\]):([0-9]{1,5})", host) for host in spec.external_targets}
            fields |= {"direction": spec.direction, "hosts": [host for host, port in targets.items() if port is None]}
            fields["tcp_hosts"] = [(port[1].strip("[]"), int(port[2])) for port in targets.values() if port is not None]

        def create(rng: random.Random = self._rng) -> PodFault:
            sides = {"pods": spec, "peers": spec.target if isinstance(spec, _NetworkChaos) else None}
            selections = {key: _selection(side, self._namespace, rng) for key, side in sides.items() if side}
            return build_pod_fault(fields | selections)

        create(random.Random(0))  # to report its errors with its line, even if it is never due
        for field in _ignored_fields(spec):
            self._warn(f"{name}: the field {field} has no effect here")
        duration_s = _seconds("duration", spec.duration) if spec.duration else math.inf
        is_instant = isinstance(spec, _PodChaos) and spec.action != "pod-failure"
        if not (duration_s or is_instant):
            raise ValueError(f"{name}: a fault with the duration {spec.duration} would have no effect")
        return Experiment(name, create, 0.0 if is_instant else duration_s)


def _ignored_fields(spec: _Spec) -> list[str]:
    """Return the fields that Chaos Mesh accepts, but that do not change this fault."""
    values: dict[str, object] = {}
    match spec:
        case _PodChaos():
            values["containerNames"] = spec.action != "container-kill" and spec.container_names
            values["gracePeriod"] = spec.action != "pod-kill" and spec.grace_period
        case _NetworkChaos():
            used = {"partition": (), "bandwidth": ("bandwidth",)}.get(spec.action, NETEM_FIELDS)
            values = {name: getattr(spec, name) for name in (*NETEM_FIELDS, "bandwidth") if name not in used}
            if (bucket := spec.bandwidth) and None in (bucket.peakrate, bucket.minburst):
                values |= {"peakrate": bucket.peakrate, "minburst": bucket.minburst}
        case _DnsChaos():  # the containers of a Pod share its resolv.conf
            values["containerNames"] = spec.container_names
    for prefix, side in (("", spec), ("target.", spec.target if isinstance(spec, _NetworkChaos) else None)):
        if side is not None:
            values[f"{prefix}value"] = side.mode in ("one", "all") and side.value
            for field in msgspec.structs.fields(_Selector) if side.selector.pods else ():
                if field.name not in ("pods", "namespaces"):
                    values[f"{prefix}selector.{field.encode_name}"] = getattr(side.selector, field.name)
    return [name for name, value in values.items() if value]


def _selection(pods: _Pods, namespace: str, rng: random.Random) -> Fields:
    selector = pods.selector
    fields: Fields = {"seed": rng.getrandbits(32)}
    if selector.pods:  # Chaos Mesh then ignores the other selectors
        fields["namespaces"] = list(selector.pods)
        fields["names"] = [f"{namespace}/{name}" for namespace, names in selector.pods.items() for name in names]
        if not fields["names"]:
            raise ValueError("selector.pods names no Pod")
    else:
        labels = [_equalities(selector.label_selectors), *map(_expression, selector.expression_selectors)]
        fields |= {"namespaces": selector.namespaces or [namespace], "labels": ",".join(filter(None, labels))}
        fields |= {"fields": _equalities(selector.field_selectors), "annotations": selector.annotation_selectors}
        fields |= {"nodes": selector.nodes, "node_labels": _equalities(selector.node_selectors)}
    if pods.mode in ("one", "all"):
        return fields | {"count": 1 if pods.mode == "one" else None}
    if not re.fullmatch(r"[1-9][0-9]{0,8}", str(pods.value)) or (pods.mode != "fixed" and int(pods.value) > 100):
        raise ValueError(f"the value {pods.value!r} is invalid for the mode {pods.mode}")
    if pods.mode == "fixed":
        return fields | {"count": int(pods.value)}
    return fields | {"percent": int(pods.value) if pods.mode == "fixed-percent" else rng.randint(1, int(pods.value))}


def _equalities(values: Mapping[str, str]) -> str:
    return ",".join(f"{key}={value}" for key, value in values.items())


def _expression(expression: _Expression) -> str:
    if bool(expression.values) != (expression.operator in ("In", "NotIn")) or not expression.key:
        raise ValueError(f"expressionSelectors: the expression for the key {expression.key!r} is invalid")
    if expression.values:
        return f"{expression.key} {expression.operator.lower()} ({','.join(expression.values)})"
    return ("!" if expression.operator == "DoesNotExist" else "") + expression.key


def _pod_effect(spec: _PodChaos) -> Fields:
    if spec.action == "pod-kill":
        return {"type": "delete", "grace_period_s": spec.grace_period}
    if spec.action == "pod-failure":
        return {"type": "stop-containers"}
    if not spec.container_names:
        raise ValueError("the action container-kill needs the field containerNames")
    return {"type": "kill-container", "containers": spec.container_names}


def _network_effect(spec: _NetworkChaos) -> Fields:
    if spec.action == "partition":
        return {"type": "partition"}
    needed = ("bandwidth",) if spec.action == "bandwidth" else NETEM_FIELDS
    if spec.action != "netem" and not any(getattr(spec, name) for name in needed):
        raise ValueError(f"the action {spec.action} needs the field {spec.action}")
    if spec.action == "bandwidth" and (bucket := spec.bandwidth) is not None:
        sizes = {"burst_bytes": bucket.buffer, "queue_bytes": bucket.limit}
        if bucket.peakrate is not None and bucket.minburst is not None:
            sizes |= {"peak_bit_s": bucket.peakrate, "peak_burst_bytes": bucket.minburst}
        return {"type": "bandwidth", "bit_s": _bit_s(bucket.rate), **sizes}
    effect: Fields = {"type": "netem", "bit_s": _bit_s(spec.rate.rate) if spec.rate else 0}
    reorder = spec.delay.reorder if spec.delay else None
    shares = {"loss": spec.loss, "duplicate": spec.duplicate, "corrupt": spec.corrupt, "reorder": reorder}
    for name, section in shares.items():
        if section is not None:
            effect[f"{name}_percent"] = _percent(name, getattr(section, name))
            effect[f"{name}_correlation"] = _percent("correlation", section.correlation)
    if spec.delay is not None:
        effect["delay_ms"] = 1000 * _seconds("latency", spec.delay.latency)
        effect["jitter_ms"] = 1000 * _seconds("jitter", spec.delay.jitter)
        effect["delay_correlation"] = _percent("correlation", spec.delay.correlation)
        effect["reorder_gap"] = reorder.gap if reorder else 0
    return effect


def _dns_effect(spec: _DnsChaos) -> Fields:
    if wrong := [pattern for pattern in spec.patterns if "*" in pattern[:-1]]:
        raise ValueError(f"the pattern {wrong[0]!r} is invalid, because * must be its last character")
    return {"type": "dns", "answer": spec.action, "patterns": spec.patterns}


def _stress_effect(spec: _StressChaos) -> Fields:
    effect: Fields = {"type": "stress", "containers": spec.container_names}
    effect["first_container_only"] = not spec.container_names
    if (cpu := spec.stressors.cpu) is not None:
        effect |= {"cpu_workers": cpu.workers, "cpu_percent": cpu.load}
    if (memory := spec.stressors.memory) is not None:
        effect["oom_score_adj"] = memory.oom_score_adj
        if str(memory.size).endswith("%"):
            return effect | {"memory_percent": _percent("size", str(memory.size)[:-1])}
        size = re.fullmatch(rf"({NUMBER}) ?(?:([{PREFIXES}])(i?))?b?", str(memory.size).lower())
        if size is None:
            raise ValueError(f"the size {memory.size!r} is not supported; use a size such as 256MB or 1GiB")
        effect["memory_bytes"] = _scale(*size.groups())
    return effect


def _bit_s(text: str) -> int:
    """The units are those of tc, in which `bps` means bytes per second."""
    rate = re.fullmatch(rf"({NUMBER})(?:([{PREFIXES}])(i?))?(bit|bps)", text.lower())
    if rate is None or not (amount := _scale(rate[1], rate[2], rate[3])):
        raise ValueError(f"the rate {text!r} is not supported; use a rate such as 10mbit or 1mbps")
    return amount * (8 if rate[4] == "bps" else 1)


def _scale(number: str, prefix: str | None, binary: str | None) -> int:
    return int(float(number) * (1024 if binary else 1000) ** (PREFIXES.index(prefix) + 1 if prefix else 0))


def _percent(name: str, value: Number) -> float:
    if not re.fullmatch(NUMBER, str(value)) or float(value) > 100:
        raise ValueError(f"{name}: {value!r} is not a percentage from 0 to 100")
    return float(value)


def _seconds(name: str, text: str) -> float:
    with suppress(ValueError):
        if 0 <= (seconds := parse_duration_s(text)) <= MAX_FAULT_DURATION_S:
            return seconds
    raise ValueError(f"{name}: {text!r} is not a duration such as 30s")


KINDS: dict[str, tuple[type[_Spec], Callable[[Any], Fields]]] = {
    "PodChaos": (_PodChaos, _pod_effect),
    "NetworkChaos": (_NetworkChaos, _network_effect),
    "DNSChaos": (_DnsChaos, _dns_effect),
    "StressChaos": (_StressChaos, _stress_effect),
}
ALL_KINDS = (*KINDS, "Schedule", "Workflow")
