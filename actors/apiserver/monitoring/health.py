"""The /livez, /readyz and /healthz endpoints.

    ?verbose         lists each check
    ?exclude=NAME    skips a check; may be repeated
    /readyz/NAME     runs a single check

The checks have the Kubernetes names. `etcd` is the datastore watch, `etcd-readiness` is a response from the datastore,
and `informer-sync` is the watch cache. Each post-start hook of Kubernetes reports the step that does its job in Kubus.
Anonymous clients may call the three endpoints, so only a single check, which needs a permission, says why it fails.
"""

from typing import NamedTuple
from urllib.parse import parse_qsl

from kubus.actors.apiserver.request.call import TEXT, ApiResponse
from kubus.api import errors

HEALTH_PATHS = frozenset({"/healthz", "/livez", "/readyz"})


class StartupProgress(NamedTuple):
    """The steps that make a listening API server ready. The watch cache is loaded again if it falls too far behind."""

    is_cache_loaded: bool
    keeps_system_objects: bool
    has_checked_service_ips: bool
    has_registered_api_services: bool

    def checks(self) -> dict[str, str]:
        """Return the error message of each check, or an empty string for a check that passes."""
        problems = (
            (_CACHE_CHECKS, self.is_cache_loaded, "the watch cache is not loaded"),
            (_SYSTEM_OBJECT_CHECKS, self.keeps_system_objects, "the system objects are being created"),
            (_SERVICE_IP_CHECKS, self.has_checked_service_ips, "the IP addresses of Services are being checked"),
            (_API_SERVICE_CHECKS, self.has_registered_api_services, "the local APIServices are being registered"),
        )
        return {name: "" if is_done else problem for names, is_done, problem in problems for name in names}


def _hook_checks(*hooks: str) -> tuple[str, ...]:
    return tuple(f"poststarthook/{hook}" for hook in hooks)


# Admission, the CRD controller and the aggregator have no informers. The watch cache updates them as it loads.
_CACHE_CHECKS = (
    "informer-sync",
    *_hook_checks(
        "start-apiserver-admission-initializer",
        "generic-apiserver-start-informers",
        "storage-readiness",
        "start-apiextensions-informers",
        "start-apiextensions-controllers",
        "crd-informer-synced",
        "start-kube-aggregator-informers",
        "apiservice-registration-controller",
        "apiservice-openapi-controller",
    ),
)
_SYSTEM_OBJECT_CHECKS = _hook_checks(
    "bootstrap-controller",
    "start-system-namespaces-controller",
    "start-cluster-authentication-info-controller",
    "rbac/bootstrap-roles",
    "scheduling/bootstrap-system-priority-classes",
)
_SERVICE_IP_CHECKS = _hook_checks("start-service-ip-repair-controllers")
_API_SERVICE_CHECKS = (
    *_hook_checks(
        "apiservice-status-local-available-controller",
        "apiservice-status-remote-available-controller",
        "kube-apiserver-autoregistration",
    ),
    "autoregister-completion",
)
# A shutdown, a KMS plugin or a datastore without a leader is no reason for a restart.
LIVENESS_CHECKS = frozenset(
    {"ping", "log", "etcd", *_CACHE_CHECKS, *_SYSTEM_OBJECT_CHECKS, *_SERVICE_IP_CHECKS, *_API_SERVICE_CHECKS}
)


def is_health_path(path: str) -> bool:
    return path in HEALTH_PATHS or path.startswith(("/healthz/", "/livez/", "/readyz/"))


def checks_for_path(path: str, checks: dict[str, str]) -> dict[str, str]:
    if path != "/livez":
        return checks
    return {check: problem for check, problem in checks.items() if check in LIVENESS_CHECKS}


def health_response(path: str, query: str, checks: dict[str, str]) -> ApiResponse:
    """Return the response of a health endpoint. Raises ApiError for an unknown check.

    `checks` maps each check to its error message, or "" if it passes.
    """
    kind, _, name = path[1:].partition("/")
    checks = checks_for_path(f"/{kind}", checks)
    if name:
        return _single_check_response(checks.get(name))
    fields = parse_qsl(query, keep_blank_values=True)
    excluded = {value for key, value in fields if key == "exclude" and value}
    lines, failed = [], False
    for check, problem in checks.items():
        if check in excluded:
            lines.append(f"[+]{check} excluded: ok")
        elif problem:
            failed = True
            lines.append(f"[-]{check} failed: reason withheld")
        else:
            lines.append(f"[+]{check} ok")
    if unknown := excluded - checks.keys():
        names = ",".join(f'"{one}"' for one in sorted(unknown))
        lines.append(f"warn: some health checks cannot be excluded: no matches for {names}")
    if not failed and not any(key == "verbose" for key, _ in fields):
        return ApiResponse(200, b"ok", TEXT)
    lines.append(f"{kind} check {'failed' if failed else 'passed'}")
    return ApiResponse(500 if failed else 200, "\n".join(lines).encode() + b"\n", TEXT)


def _single_check_response(problem: str | None) -> ApiResponse:
    if problem is None:
        raise errors.PageNotFound()
    if problem:
        return ApiResponse(500, f"internal server error: {problem}\n".encode(), TEXT)
    return ApiResponse(200, b"ok", TEXT)
