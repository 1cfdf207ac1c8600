"""Translates the flags of `kube-apiserver` to a cluster config, and to the options that a cluster config lacks."""

import ipaddress
import os
from typing import Any

import msgspec

from kubus.actors.apiserver.authorization.authorization_config import API_VERSIONS, KIND, NODE, RBAC
from kubus.actors.apiserver.resources.registry import METRICS_GROUP, REGISTRY
from kubus.api.durations import parse_timeout_s
from kubus.api.features import FeatureError, FeatureSet
from kubus.api.features.feature_set import find_gates_without_effect
from kubus.api.features.tables import optional_apis
from kubus.envtest import components, features, process
from kubus.envtest.flags import StartError, Values

WORKER, WORKER_COUNT = "w1", 3
DEBUG_VERBOSITY = 4  # the level of debug messages in Kubernetes' logging conventions
MAX_PORT = 65_535
MIN_SERVICE_ADDRESSES = 8  # as in kube-apiserver
UNLIMITED_SEATS = 100_000  # kube-apiserver treats a concurrency limit of 0 as no limit
OIDC_TEXT_FLAGS = ("issuer-url", "client-id", "username-claim", "username-prefix", "groups-claim", "groups-prefix")


class Options(msgspec.Struct, frozen=True):
    """The settings of the API server that are not part of a cluster config."""

    components: list[str]
    disabled_plugins: list[str]
    allows_anonymous: bool
    issuer: str
    audiences: list[str]
    has_endpoints: bool
    advertised_address: str


def build_options(values: Values, selected: list[str]) -> Options:
    """Return the options that the flags set. Raises StartError if a flag is invalid or unsupported."""
    _, disabled = features.select_admission_plugins(values)
    if not values.is_true("allow-privileged", default=True):
        raise StartError("--allow-privileged=false is not supported; enforce a Pod Security level instead")
    if values.is_true("profiling"):
        raise StartError("--profiling=true is not supported")
    issuers = values.items("service-account-issuer")
    if not issuers:
        raise StartError("--service-account-issuer is required")
    return Options(
        components=selected,
        disabled_plugins=disabled,
        allows_anonymous=values.is_true("anonymous-auth", default=True),
        issuer=issuers[0],
        audiences=values.items("api-audiences") or issuers,
        has_endpoints=_choice(values, "endpoint-reconciler-type", "lease", "master-count", "none") != "none",
        advertised_address=_address(values, "advertise-address", ""),
    )


def find_warnings(values: Values) -> list[str]:
    """Return a warning for each accepted flag that has less effect than in kube-apiserver."""
    warnings = [
        f"--runtime-config: {name}=true has no effect on alpha APIs, or on beta APIs that Kubus lacks"
        for name, is_enabled in values.switches("runtime-config").items()
        if is_enabled and name in ("api/all", "api/alpha", "api/beta")
    ]
    for gate in find_gates_without_effect(features.gate_settings(values)):
        warnings.append(f"--feature-gates: {gate}=true has no effect, because Kubus lacks the feature")
    if len(set(values.items("service-account-issuer"))) > 1:
        warnings.append("--service-account-issuer: Kubus accepts only the tokens of the first issuer")
    if values.text("requestheader-client-ca-file"):
        warnings.append("--requestheader-client-ca-file: only aggregated API servers accept users from request headers")
    return warnings


def build_config(values: Values, selected: list[str]) -> dict[str, Any]:
    """Return the cluster config that the flags describe, with absolute paths. Raises StartError."""
    nodes: dict[str, Any] = {process.NODE: {"roles": ["state", "apiserver"]}}
    if set(selected) - {components.SCHEDULER}:
        nodes[process.NODE]["roles"].append("controller-manager")
    if components.includes(selected, components.SCHEDULER):
        nodes[process.NODE]["roles"].append("scheduler")
    if has_nodes := components.includes(selected, components.NODES):
        capacity = {"cpu": "32", "memory": "64Gi", "pods": "110"}
        nodes[WORKER] = {"roles": ["kubelet"], "runtime": "simulated", "count": WORKER_COUNT, "capacity": capacity}
    feature_set = features.select_gates(values)
    return {
        "name": "envtest",
        "kubernetes_version": feature_set.version,
        "feature_gates": dict(feature_set.gates),
        "runtime_config": select_apis(values, feature_set, has_nodes=has_nodes),
        "nodes": nodes,
        "network": {"service_cidr": _service_cidrs(values), "node_ports": _node_ports(values)},
        "apiserver": _apiserver_config(values, has_nodes=has_nodes),
        "dns": {"enabled": False},
        "log": {"level": "debug" if values.number("v") >= DEBUG_VERBOSITY else "info"},
        "component_metrics": False,
        "ingress_controller": False,
    }


def _apiserver_config(values: Values, *, has_nodes: bool) -> dict[str, Any]:
    port = values.number("secure-port", 6443)
    if not 0 < port <= MAX_PORT:
        raise StartError(f"--secure-port: expected a port from 1 to {MAX_PORT}, but got {port}")
    limits = values.number("max-requests-inflight", 400), values.number("max-mutating-requests-inflight", 200)
    is_limited = all(limits) and values.is_true("enable-priority-and-fairness", default=True)
    return {
        "bind": _address(values, "bind-address", "0.0.0.0"),
        "port": port,
        "oidc": _oidc_config(values),
        "authentication": _config_file(values, "authentication-config"),
        "authorization": _authorization_config(values, has_nodes=has_nodes),
        "admission": _config_file(values, "admission-control-config-file"),
        "enable_admission_plugins": features.select_admission_plugins(values)[0],
        "encryption_provider_config": _path(values, "encryption-provider-config"),
        "service_account_extend_token_expiration": values.is_true(
            "service-account-extend-token-expiration", default=True
        ),
        "audit": _audit_config(values),
        "shutdown_delay_s": _duration_s(values, "shutdown-delay-duration", "0s"),
        "max_requests_inflight": sum(limits) if is_limited else UNLIMITED_SEATS,
        "event_ttl_s": max(1, round(_duration_s(values, "event-ttl", "1h"))),
    }


def _authorization_config(values: Values, *, has_nodes: bool) -> dict[str, Any] | None:
    modes = list(dict.fromkeys(values.items("authorization-mode")))
    if values.text("authorization-config"):
        if modes:
            raise StartError("--authorization-config and --authorization-mode are mutually exclusive")
        return _config_file(values, "authorization-config")
    if RBAC not in modes or set(modes) - {NODE, RBAC}:
        raise StartError(
            f"--authorization-mode: expected RBAC or Node,RBAC, but got {','.join(modes)!r}; "
            "for a webhook, use --authorization-config"
        )
    if has_nodes and NODE not in modes:
        modes.insert(0, NODE)  # authorizes the simulated kubelet
    authorizers = [{"type": mode, "name": mode.lower()} for mode in modes]
    return {"config": {"apiVersion": API_VERSIONS[0], "kind": KIND, "authorizers": authorizers}}


def _oidc_config(values: Values) -> dict[str, Any] | None:
    given: dict[str, Any] = {name.replace("-", "_"): values.text(f"oidc-{name}") for name in OIDC_TEXT_FLAGS}
    given |= {"ca_file": _path(values, "oidc-ca-file"), "signing_algs": values.items("oidc-signing-algs")}
    if not any(given.values()):
        return None
    if not (given["issuer_url"] and given["client_id"]):
        raise StartError("OpenID Connect needs both --oidc-issuer-url and --oidc-client-id")
    return {name: value for name, value in given.items() if value}


def _audit_config(values: Values) -> dict[str, Any] | None:
    _choice(values, "audit-log-format", "json")
    if not (values.text("audit-policy-file") and values.text("audit-log-path")):
        return None  # kube-apiserver also records nothing unless it has both
    is_stdout = values.text("audit-log-path") == "-"
    return {
        "policy_file": _path(values, "audit-policy-file"),
        "log_file": "/dev/stdout" if is_stdout else _path(values, "audit-log-path"),
        "max_size_mb": 0 if is_stdout else values.number("audit-log-maxsize") or 100,
        "max_backups": values.number("audit-log-maxbackup"),
        "max_age_days": values.number("audit-log-maxage"),
    }


def select_apis(values: Values, feature_set: FeatureSet, *, has_nodes: bool) -> dict[str, bool]:
    """Return the settings of optional APIs. Every other setting must agree with the version. Raises StartError."""
    switches, optional = values.switches("runtime-config"), optional_apis(feature_set.version)
    served = {
        resource.api_version
        for resource in REGISTRY
        if feature_set.serves(resource.api_version, resource.plural) and (has_nodes or resource.group != METRICS_GROUP)
    }
    settings = {}
    if switches.get("api/beta", switches.get("api/all")):
        settings = {api.group_version: True for api in optional if feature_set.allows(api)}
    for name, is_enabled in switches.items():
        version = "v1" if name in ("api/v1", "/v1") else name
        if any(name in api.config_keys for api in optional):
            settings[name] = is_enabled
        elif name not in ("api/alpha", "api/beta") and is_enabled != (
            version in served or name in ("api/all", "api/ga")
        ):
            problem = "does not serve" if is_enabled else "cannot disable"
            raise StartError(f"--runtime-config: Kubus {problem} {name}")
    try:
        return dict(FeatureSet.of(feature_set.version, dict(feature_set.gates), settings).runtime_config)
    except FeatureError as error:
        raise StartError(f"--runtime-config: {error}") from error


def _service_cidrs(values: Values) -> str:
    text = values.text("service-cluster-ip-range", "10.0.0.0/24")
    try:
        networks = [ipaddress.ip_network(part.strip(), strict=False) for part in text.split(",")]
    except ValueError as error:
        raise StartError(f"--service-cluster-ip-range: {error}") from error
    if [network.version for network in networks] not in ([4], [4, 6]):
        raise StartError(f"--service-cluster-ip-range: expected IPV4-CIDR or IPV4-CIDR,IPV6-CIDR, but got {text!r}")
    if any(network.num_addresses < MIN_SERVICE_ADDRESSES for network in networks):
        raise StartError(f"--service-cluster-ip-range: each CIDR must have at least {MIN_SERVICE_ADDRESSES} addresses")
    return ",".join(map(str, networks))


def _node_ports(values: Values) -> str:
    text = values.text("service-node-port-range", "30000-32767")
    first, _, last = text.partition("-")
    if not (first.isdecimal() and last.isdecimal() and 0 < int(first) <= int(last) <= MAX_PORT):
        raise StartError(f"--service-node-port-range: expected a range such as 30000-32767, but got {text!r}")
    return text


def _choice(values: Values, flag: str, *choices: str) -> str:
    value = values.text(flag, choices[0])
    if value not in choices:
        raise StartError(f"--{flag}: expected {' or '.join(choices)}, but got {value!r}")
    return value


def _address(values: Values, flag: str, default: str) -> str:
    text = values.text(flag, default)
    try:
        return text and str(ipaddress.ip_address(text))
    except ValueError:
        raise StartError(f"--{flag}: expected an IP address, but got {text!r}") from None


def _duration_s(values: Values, flag: str, default: str) -> float:
    seconds = parse_timeout_s(values.text(flag, default))
    if seconds is None:
        raise StartError(f"--{flag}: expected a duration such as 1m30s, but got {values.text(flag)!r}")
    return seconds


def _path(values: Values, flag: str) -> str:
    return os.path.abspath(values.text(flag)) if values.text(flag) else ""


def _config_file(values: Values, flag: str) -> dict[str, str] | None:
    return {"config_file": _path(values, flag)} if values.text(flag) else None
