"""Applies the kubeadm patches of a kind config, and translates the resulting documents.

As in kind, each node gets the cluster's patches and then its own. The first control-plane node reads InitConfiguration,
and its other documents apply to the whole cluster. Every other node reads only its JoinConfiguration.
"""

import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import orjson

from kubus.api.quantity import parse_quantity
from kubus.api.scheduler_profiles import InvalidProfilesError, without_tuning
from kubus.kind import schema, settings, unapplied
from kubus.kind.draft import Draft, Settings, assign, host_file, merged, mount_source
from kubus.kind.settings import APISERVER_FLAG, CLUSTER, KUBELET, KUBELET_FLAG, PROXY, SCHEDULER_FLAG
from kubus.path_checks import is_regular_file
from kubus.runtime.user_files.documents import SETTINGS, format_key_path, parse_document, parse_documents, read_settings
from kubus.runtime.user_files.files import shorten

INIT, JOIN = "InitConfiguration", "JoinConfiguration"
API_VERSIONS = {
    **dict.fromkeys((CLUSTER, INIT, JOIN), ("kubeadm.k8s.io/v1beta3", "kubeadm.k8s.io/v1beta4")),
    KUBELET: ("kubelet.config.k8s.io/v1beta1",),
    PROXY: ("kubeproxy.config.k8s.io/v1alpha1",),
}
FLAG_SECTIONS = ("extraArgs", "kubeletExtraArgs")
AUDIT_LOG = f"{APISERVER_FLAG}audit-log-path"
ADMISSION_CONFIG = f"{APISERVER_FLAG}admission-control-config-file"
VERSION = f"{CLUSTER}.kubernetesVersion"
VOLUMES = f"{CLUSTER}.apiServer.extraVolumes"
SCHEDULER_CONFIG, SCHEDULER_VOLUMES = f"{SCHEDULER_FLAG}config", f"{CLUSTER}.scheduler.extraVolumes"
RESOLVER_FILES = (f"{KUBELET}.resolvConf", f"{KUBELET_FLAG}resolv-conf")
SEAT_LIMITS = (f"{APISERVER_FLAG}max-requests-inflight", f"{APISERVER_FLAG}max-mutating-requests-inflight")
TOLERATIONS = tuple(f"{APISERVER_FLAG}default-{state}-toleration-seconds" for state in ("not-ready", "unreachable"))
PATCH_RULES = SETTINGS._replace(limits=SETTINGS.limits._replace(max_values=2000))  # bounds the cost of aliases

Mounts = Sequence[tuple[str, str]]


def translate_patches(draft: Draft, cluster: schema.KindConfig, nodes: Sequence[Settings], mounts: Mounts) -> None:
    """Add the patches' settings to the draft and to `nodes`. `mounts` are those of the first control-plane node."""
    first = [node.role for node in cluster.nodes].index("control-plane")
    common = _patched(draft, _empty_documents(), cluster, "")
    patched = [_patched(draft, common, node, f"nodes[{index}].") for index, node in enumerate(cluster.nodes)]
    shared = {kind: patched[first][kind] for kind in (CLUSTER, KUBELET, PROXY)}
    for index, (node, documents) in enumerate(zip(nodes, patched, strict=True)):
        draft.spend(_size_of(documents) + _size_of(shared) + len(mounts))
        own = INIT if index == first else JOIN
        for kind, document in documents.items():
            if kind != own and document not in (common[kind], shared.get(kind)):
                draft.warn(f"nodes[{index}]: {kind}", "has no effect, as in kind, because this node does not read it")
        values = dict(_named_values(draft, documents[own] | shared))
        values = dict(sorted(values.items(), key=lambda item: item[0].startswith(KUBELET_FLAG)))  # flags override
        _translate_flag_pairs(draft, values)
        volumes: Mounts = []
        with draft.translating(VOLUMES):
            volumes = _volumes(values.pop(VOLUMES, []))
        with draft.translating(SCHEDULER_CONFIG):
            scheduler_volumes = _volumes(values.pop(SCHEDULER_VOLUMES, []))
            if (path := settings.text(values.pop(SCHEDULER_CONFIG, ""))) and index == first:
                _translate_scheduler_config(draft, host_file(mount_source(path, scheduler_volumes) or path, mounts))
        for name, value in values.items():
            with draft.translating(name):
                if name == ADMISSION_CONFIG:
                    _translate_admission_config(draft, settings.text(value), volumes, mounts)
                elif name in settings.FILES or name == AUDIT_LOG:
                    path = settings.text(value)
                    _translate_file(draft, name, mount_source(path, volumes) or path, mounts)
                elif name in RESOLVER_FILES:
                    _translate_resolver_file(node, settings.text(value), _mounts_of(node))
                elif name == "skipPhases":
                    _translate_skipped_phases(draft, settings.items(value))
                elif name == VERSION:
                    _check_version(draft, settings.text(value))
                else:
                    _translate_value(draft, node, name, value)
        with draft.translating("kubeReserved"):
            _add_reservations(node["kubelet"])
        node["taints"] = [*node["taints"], *node.pop("registered_taints", ())]
    audit = draft.config["apiserver"].get("audit", {})
    if audit and not {"policy_file", "log_file"} <= audit.keys():
        draft.warn("audit flags", "have no effect, as in kind, without both audit-policy-file and audit-log-path")
        del draft.config["apiserver"]["audit"]


def _size_of(value: Any) -> int:
    try:
        return len(orjson.dumps(value))
    except orjson.JSONEncodeError:
        raise ValueError("it is nested too deeply, or has a number of more than 64 bits") from None


def _empty_documents() -> Settings:
    """Return the sections of kind's documents that a JSON patch can expect to exist."""
    components: Settings = {name: {"extraArgs": {}} for name in ("apiServer", "controllerManager", "scheduler")}
    components["apiServer"]["certSANs"] = []
    return {
        CLUSTER: components | {"networking": {}},
        KUBELET: {"evictionHard": {}},
        PROXY: {"conntrack": {}},
        **{kind: {"nodeRegistration": {"kubeletExtraArgs": {}}} for kind in (INIT, JOIN)},
    }


def _patched(draft: Draft, documents: Settings, owner: schema.KindConfig | schema.Node, prefix: str) -> Settings:
    documents = dict(documents)
    for index, text in enumerate(owner.kubeadm_config_patches):
        with draft.translating(place := f"{prefix}kubeadmConfigPatches[{index}]"):
            draft.spend(len(text) + _size_of(documents))
            for document in parse_documents(text, "patch", PATCH_RULES):
                draft.spend(_size_of(document.value) + _size_of(documents))
                document.warn_about_duplicates(lambda warning: draft.warn("kubeadmConfigPatches", warning))
                patch = _with_flag_maps(document.value or {})
                if not isinstance(patch, dict):
                    raise ValueError("expected a map with the key kind")
                patch.pop("metadata", None)
                if patch and _matches(draft, place, kind := str(patch.pop("kind", "")), patch.pop("apiVersion", "")):
                    documents[kind] = merged(documents[kind], _with_earlier_names(patch, documents[kind]))
    for index, target in enumerate(owner.json_patches):
        with draft.translating(place := f"{prefix}kubeadmConfigPatchesJSON6902[{index}]"):
            if _matches(draft, place, target.kind, f"{target.group}/{target.version}".strip("/")):
                draft.spend(len(target.patch) + _size_of(documents))
                result = _apply_json_patch(documents[target.kind], target.patch)
                draft.spend(_size_of(result))
                documents[target.kind] = _with_flag_maps(result)
    return documents


def _with_earlier_names(patch: Settings, document: Settings) -> Settings:
    """kind adds a patch's certSANs to the existing ones."""
    match patch, document:
        case {"apiServer": {"certSANs": list(added)}}, {"apiServer": {"certSANs": list(existing)}}:
            patch["apiServer"]["certSANs"] = [*existing, *added]
    return patch


def _matches(draft: Draft, place: str, kind: str, api_version: Any) -> bool:
    if kind in API_VERSIONS and api_version in ("", *API_VERSIONS[kind]):
        return True
    target = f"{api_version} {kind or 'document without a kind'}".strip()
    draft.warn(place, f"has no effect, as in kind, which has no {target} for this Kubernetes version")
    return False


def _with_flag_maps(value: Any, key: str = "") -> Any:
    """Return a copy in which the flags are maps, as in kubeadm's v1beta3. In v1beta4 they are lists."""
    if isinstance(value, dict):
        return {name: _with_flag_maps(item, name) for name, item in value.items()}
    if not isinstance(value, list):
        return value
    if key not in FLAG_SECTIONS:
        return [_with_flag_maps(item) for item in value]
    if not all(isinstance(flag, dict) and flag.keys() == {"name", "value"} for flag in value):
        raise ValueError(f"each item of {key} needs a name and a value")
    flags = {settings.text(flag["name"]): flag["value"] for flag in value}
    if len(flags) < len(value):
        raise ValueError(f"{key} repeats a flag; give each flag once")
    return flags


def _apply_json_patch(document: Settings, text: str) -> Settings:
    from kubus.actors.apiserver.resources.patch.json_patch import apply_json_patch  # rarely needed

    operations = parse_document(text, "patch", PATCH_RULES).value
    if not isinstance(operations, list) or not all(isinstance(item, dict) and item.get("path") for item in operations):
        raise ValueError("expected a list of operations, each with a path")
    for operation in operations:
        parent, _, last = str(operation["path"]).rpartition("/")
        if last == "-" and parent.endswith(FLAG_SECTIONS):
            ((name, value),) = _with_flag_maps([operation.get("value")], "extraArgs").items()
            operation.update(path=f"{parent}/{name}", value=value)
    try:
        return dict(apply_json_patch(_with_flag_maps(document), operations))
    except orjson.JSONEncodeError:
        raise ValueError("it is nested too deeply, or has a number of more than 64 bits") from None


def _named_values(draft: Draft, section: Settings, prefix: str = "") -> Iterator[tuple[str, Any]]:
    fields = unapplied.KUBEADM_FIELDS.get(prefix, "").split()
    for key, value in section.items():
        name = shorten(prefix + key)
        if fields and key not in fields:
            draft.warn(name, "has no effect, as in kind, because kubeadm has no such field")
        elif isinstance(value, dict) and name not in settings.RULES and name not in unapplied.WITHOUT_EFFECT:
            yield from _named_values(draft, value, f"{name}.")
        else:
            yield name, value


def _volumes(value: Any) -> Mounts:
    try:
        return [(settings.text(volume["hostPath"]), settings.text(volume["mountPath"])) for volume in value]
    except KeyError, TypeError:
        raise ValueError("expected a list of volumes with hostPath and mountPath") from None


def _translate_file(draft: Draft, name: str, node_path: str, mounts: Mounts) -> None:
    if name != AUDIT_LOG:
        assign(draft.config, settings.FILES[name], host_file(node_path, mounts))
        return
    assign(draft.config, "apiserver.audit.log_file", path := mount_source(node_path, mounts))
    if not path:
        draft.warn(name, "is not in extraMounts, so the log is logs/audit.log in the cluster's data directory")


def _translate_admission_config(draft: Draft, path: str, volumes: Mounts, mounts: Mounts) -> None:
    """Name the file in the config, or copy its content there if it has absolute paths, which are those of the node."""

    def on_machine(path_in_container: str) -> str:
        return host_file(mount_source(path_in_container, volumes) or path_in_container, mounts)

    file = Path(on_machine(path))
    try:
        document = read_settings(file).value if is_regular_file(file) else None  # the API server reports a missing one
    except OSError as error:
        raise ValueError(f"{file}: {error.strerror}") from error
    plugins = document.get("plugins") if isinstance(document, dict) else None
    sections = [each for each in plugins if isinstance(each, dict)] if isinstance(plugins, list) else []
    in_files = [each for each in sections if isinstance(each.get("path"), str) and each["path"]]
    if not any(os.path.isabs(each["path"]) for each in in_files):
        assign(draft.config, settings.FILES[ADMISSION_CONFIG], str(file))
        return
    for each in in_files:
        each["path"] = on_machine(os.path.normpath(Path(path).parent / each["path"]))
    assign(draft.config, "apiserver.admission.config", document)


def _mounts_of(node: Settings) -> Mounts:
    return [(mount["host_path"], mount["node_path"]) for mount in node.get("mounts", ())]


def _translate_resolver_file(node: Settings, path: str, mounts: Mounts) -> None:
    if path != "/etc/resolv.conf" or mount_source(path, mounts):
        node["kubelet"]["resolvConf"] = path and host_file(path, mounts)


def _translate_skipped_phases(draft: Draft, phases: Sequence[str]) -> None:
    for phase in phases:
        if phase == "addon/kube-proxy":
            assign(draft.config, "proxy.services", False)
        elif phase in unapplied.PHASES_WITHOUT_EFFECT:
            draft.warn(f"skipPhases: {phase}", "has no effect, because Kubus does not run kubeadm")
        else:
            draft.reject("skipPhases", f"Kubus cannot leave out {shorten(phase)}; remove it from the list")


def _check_version(draft: Draft, version: str) -> None:
    if version.removeprefix("v").split(".")[:2] != (actual := draft.config["kubernetes_version"]).split("."):
        raise ValueError(f"the cluster has version {actual}; select another one with the tag of the node image")


def _translate_flag_pairs(draft: Draft, values: Settings) -> None:
    """Translate the flags of which Kubus has one key for two, and remove them from `values`."""
    if SEAT_LIMITS[1] in values:
        with draft.translating(SEAT_LIMITS[1]):
            limits = [settings.number(values.pop(name, 400)) for name in reversed(SEAT_LIMITS)]
            values[SEAT_LIMITS[0]] = sum(limits) if all(limits) else 0
    if values.keys() & TOLERATIONS:
        with draft.translating(" and ".join(TOLERATIONS)):
            first, second = map(settings.number, [values.pop(name, 300) for name in TOLERATIONS])
            if first != second:
                raise ValueError("Kubus has one default for both; give them the same value")
            assign(draft.config, "controllers.pod_eviction_toleration_s", first)


def _translate_scheduler_config(draft: Draft, path: str) -> None:
    try:
        document = read_settings(Path(path), warn=lambda warning: draft.warn(SCHEDULER_CONFIG, warning)).value or {}
    except OSError as error:
        raise ValueError(f"{path}: {error.strerror}") from error
    try:
        document = without_tuning(document, lambda place, text: draft.warn(f"{path}: {format_key_path(place)}", text))
    except InvalidProfilesError as error:
        for place, problem in error.problems:
            draft.reject(f"{path}: {format_key_path(place)}", problem)
    draft.config["scheduler"] = {"config": document}


def _translate_value(draft: Draft, node: Settings, name: str, value: Any) -> None:
    if name in settings.RULES:
        key, convert = settings.RULES[name]
        assign(node if key.startswith("node.") else draft.config, key.removeprefix("node."), convert(value))
    elif reason := unapplied.reason_without_effect(name, value):
        draft.warn(name, f"has no effect, because {reason}")


def _add_reservations(kubelet: Settings) -> None:
    """Kubus has one reservation. Both of Kubernetes' are subtracted from the node's allocatable resources."""
    for resource, amount in kubelet.pop("kube_reserved", {}).items():
        reserved = kubelet.setdefault("system_reserved", {})
        reserved[resource] = f"{parse_quantity(amount) + parse_quantity(reserved.get(resource, '0')):f}"
