"""Validation for container probes and lifecycle hooks."""

from kubus.actors.apiserver.resources.validation import field
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object

PROTOCOLS = ("TCP", "UDP", "SCTP")  # of a port
_PROBE_HANDLERS = ("exec", "httpGet", "tcpSocket", "grpc")
_HOOK_HANDLERS = ("exec", "httpGet", "tcpSocket", "sleep")
_HTTP_SCHEMES = ("HTTP", "HTTPS")
_WINDOWS_SIGNALS = ("SIGKILL", "SIGTERM")
_STOP_SIGNALS = frozenset(
    {
        "SIGABRT", "SIGALRM", "SIGBUS", "SIGCHLD", "SIGCLD", "SIGCONT", "SIGFPE", "SIGHUP", "SIGILL", "SIGINT", "SIGIO",
        "SIGIOT", "SIGKILL", "SIGPIPE", "SIGPOLL", "SIGPROF", "SIGPWR", "SIGQUIT", "SIGSEGV", "SIGSTKFLT", "SIGSTOP",
        "SIGSYS", "SIGTERM", "SIGTRAP", "SIGTSTP", "SIGTTIN", "SIGTTOU", "SIGURG", "SIGUSR1", "SIGUSR2", "SIGVTALRM",
        "SIGWINCH", "SIGXCPU", "SIGXFSZ", "SIGRTMIN", "SIGRTMAX",
        *(f"SIGRTMIN+{i}" for i in range(1, 16)), *(f"SIGRTMAX-{i}" for i in range(1, 15)),
    }
)  # fmt: skip
_NUMERIC_PROBE_FIELDS = (
    "initialDelaySeconds",
    "timeoutSeconds",
    "periodSeconds",
    "successThreshold",
    "failureThreshold",
)


def validate_probes_and_hooks(container: Object, path: str, spec: Object) -> list[Cause]:
    """Validate the probes and lifecycle hooks of a container. `spec` is the Pod's spec."""
    causes = []
    for name in ("livenessProbe", "readinessProbe", "startupProbe"):
        if name in container:
            causes += _validate_probe(
                container[name], f"{path}.{name}", is_liveness_or_startup=name != "readinessProbe"
            )
    for name in ("postStart", "preStop"):
        handler = (container.get("lifecycle") or {}).get(name)
        if handler is not None:
            causes += _validate_handler(handler, f"{path}.lifecycle.{name}", _HOOK_HANDLERS)
            if handler.keys() == {"sleep"}:
                causes += _validate_sleep_action(handler.get("sleep"), f"{path}.lifecycle.{name}.sleep", spec)
    signal = (container.get("lifecycle") or {}).get("stopSignal")
    return causes if signal is None else causes + _validate_stop_signal(signal, f"{path}.lifecycle.stopSignal", spec)


def _validate_sleep_action(action: Object | None, path: str, spec: Object) -> list[Cause]:
    seconds, grace = (action or {}).get("seconds", 0), spec.get("terminationGracePeriodSeconds")
    allows_zero = features.enabled("PodLifecycleSleepActionAllowZero")
    if action is None or grace is None or (0 if allows_zero else 1) <= seconds <= grace:
        return []
    detail = f"must be non-negative and less than terminationGracePeriodSeconds ({grace})"
    if not allows_zero:
        detail = detail.replace("non-negative", "greater than 0")
        detail += ". Enable AllowPodLifecycleSleepActionZeroValue feature gate for zero sleep."
    return [field.invalid(path, seconds, detail)]


def _validate_stop_signal(signal: str, path: str, spec: Object) -> list[Cause]:
    system = (spec.get("os") or {}).get("name")
    if not system:
        return [field.forbidden(path, "may not be set for containers with empty `spec.os.name`")]
    if system == "windows" and signal not in _WINDOWS_SIGNALS:
        return [field.not_supported(path, signal, _WINDOWS_SIGNALS)]
    return field.one_of(path, signal, _STOP_SIGNALS)


def _validate_probe(probe: Object, path: str, is_liveness_or_startup: bool) -> list[Cause]:
    causes = _validate_handler(probe, path, _PROBE_HANDLERS)
    for name in _NUMERIC_PROBE_FIELDS:
        if (probe.get(name) or 0) < 0:
            causes += field.non_negative(f"{path}.{name}", probe[name])
    if is_liveness_or_startup and probe.get("successThreshold", 1) != 1:
        causes.append(field.invalid(f"{path}.successThreshold", probe["successThreshold"], "must be 1"))
    grace = probe.get("terminationGracePeriodSeconds")
    if grace is not None and (grace <= 0 or not is_liveness_or_startup):
        detail = "must be greater than 0" if is_liveness_or_startup else "must not be set for readinessProbes"
        causes.append(field.invalid(f"{path}.terminationGracePeriodSeconds", grace, detail))
    return causes


def _validate_handler(handler: Object, path: str, supported: tuple[str, ...]) -> list[Cause]:
    given = [name for name in supported if name in handler]
    if not given:
        return [field.required(path, "must specify a handler type")]
    surplus = [field.forbidden(f"{path}.{name}", "may not specify more than 1 handler type") for name in given[1:]]
    causes, name = list[Cause](), given[0]
    action, at = handler[name], f"{path}.{name}"
    if name == "exec" and not action.get("command"):
        causes.append(field.required(f"{at}.command"))
    if name == "httpGet":
        causes += _validate_http_get(action, at)
    if name in ("tcpSocket", "grpc"):
        causes += validate_port(action.get("port", 0), f"{at}.port")
    return causes + surplus


def _validate_http_get(action: Object, at: str) -> list[Cause]:
    causes = [] if action.get("path") else [field.required(f"{at}.path")]
    causes += validate_port(action.get("port", 0), f"{at}.port")
    causes += field.one_of(f"{at}.scheme", action.get("scheme", ""), _HTTP_SCHEMES)
    for header in action.get("httpHeaders") or ():
        name = header.get("name", "")
        causes += field.to_causes(f"{at}.httpHeaders", name, names.http_header_name(name))
    return causes


def validate_port(port: int | str, path: str) -> list[Cause]:
    """Validate a port number or port name."""
    if isinstance(port, int):
        return field.to_causes(path, port, names.port_number(port))
    return field.to_causes(path, port, names.port_name(port))
