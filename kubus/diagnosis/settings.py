"""Finds what a program's error refers to in its container's setup and spec. The program sees only the effects."""

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING

from kubus.api.objects.pods import container_statuses, long_running_containers
from kubus.api.pod_reports import Setup
from kubus.diagnosis.containers import describe_exit_status
from kubus.diagnosis.facts import Facts
from kubus.diagnosis.model import listed, missing_evidence
from kubus.diagnosis.mounts import (
    ABSENCE_ERROR,
    PERMISSION_ERROR,
    READ_ONLY_ERROR,
    describe_mounts,
    names_only_mounted_paths,
)
from kubus.diagnosis.observations import command_of, container_named, describe_command, describe_ignored_words, setup_of

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod, PodSpec

_RESOLVER_ERROR = "resolv|resolution|bad address|no such host|not known|nxdomain|unknownhost|enotfound|eai_again"
_MEMORY_ERROR = "out ?of ?memory|memoryerror|cannot allocate|heap limit"
_TOKEN_DIRECTORY = "/var/run/secrets/kubernetes.io/serviceaccount"
_FIRST_SIGNAL_EXIT_CODE, _SIGBUS_EXIT_CODE = 129, 135
MAX_UNPROMPTED_REMARKS = 2  # more would not fit the line of the cause
MIN_QUOTED_LENGTH = 6  # a shorter value, such as "true", can be in an error by chance


def related_settings(pod: Pod, name: str, error: str, facts: Facts, *, previous: bool = False) -> list[str]:
    """Return what bears on a container's error or on the runtime's failure to start it, and what is odd in any case."""
    container, error = container_named(pod, name), error.replace(r"\/", "/")  # JSON may escape slashes
    statuses = (each for each in container_statuses(pod) if each["name"] == name)
    states = (each.get("lastState") if previous else each.get("state") for each in statuses)
    ended = (next(states, None) or {}).get("terminated")
    if ended:
        error += f"\n{ended.get('message', '')}" + ("\nSIGBUS" if ended["exitCode"] == _SIGBUS_EXIT_CODE else "")
    setup = setup_of(pod, name, facts, with_hidden=bool(re.search(ABSENCE_ERROR, error, re.IGNORECASE)))
    texts = [*describe_mounts(setup, error)]
    texts += (
        each.text
        for each in setup.remarks
        if each.clue and re.search(rf"(?<![A-Z_]){re.escape(each.clue)}(?!\w)", error)
    )
    texts += (
        text
        for pattern, text in _settings(pod["spec"], container, setup, error)
        if re.search(pattern, error, re.IGNORECASE)
    )
    # These can cause any error, but must not bury what the error points to.
    texts = texts or [each.text for each in setup.remarks if not each.clue][:MAX_UNPROMPTED_REMARKS]
    texts = texts or [*_quoted_variables(container, error)][:1]
    texts.append(describe_ignored_words(command_of(container)))
    if (
        ended
        and ended.get("reason") == "Error"
        and 0 < ended["exitCode"] < _FIRST_SIGNAL_EXIT_CODE
        and not error.strip()
    ):
        texts.append(describe_command(container))  # the only lead if the program is silent
    if ended and (first := setup.first_exit) and first.exit_code not in (None, ended["exitCode"]):
        texts.append(f"its first run {describe_exit_status(first.exit_code or 0, first.reason)}")
    texts.append(missing_evidence(["its kubelet"] if setup.is_late else []))
    return list(filter(None, texts))


def _quoted_variables(container: Container, error: str) -> Iterator[str]:
    for variable in container.get("env") or ():
        value = variable.get("value") or ""
        is_quoted = len(value) >= MIN_QUOTED_LENGTH and not value.isalpha() and value in error
        if is_quoted and re.search(rf"(?<![\w./-]){re.escape(value)}(?![\w/-])", error):
            yield f"its output quotes the value of the variable {variable['name']}"


def _settings(spec: PodSpec, container: Container, setup: Setup, error: str) -> Iterator[tuple[str, str]]:
    """Yield each setting that changes a program's surroundings, after a pattern for the errors that it bears on."""
    own, shared = container.get("securityContext") or {}, spec.get("securityContext") or {}
    if own.get("readOnlyRootFilesystem") and not names_only_mounted_paths(setup, error):
        yield f"{READ_ONLY_ERROR}|temporary directory", "it has readOnlyRootFilesystem"
    if user := own.get("runAsUser", shared.get("runAsUser")):
        yield rf"{PERMISSION_ERROR}|\b(uid|user ?id|user)\b\D{{1,20}}{user}\b", f"it has runAsUser {user}"
    elif setup.user:
        yield PERMISSION_ERROR, f"it runs as the image's user {setup.user}"
    if not (
        spec.get("hostIPC") or any(each["mountPath"] == "/dev/shm" for each in container.get("volumeMounts") or ())
    ):
        yield "/dev/shm|shared memory|bus error|sigbus", "its /dev/shm has the default size of 64 MiB"
    if memory := ((container.get("resources") or {}).get("limits") or {}).get("memory"):
        yield _MEMORY_ERROR, f"its memory limit is {memory}, of which a program may take only a share for its heap"
    if dropped := (own.get("capabilities") or {}).get("drop"):
        yield PERMISSION_ERROR, f"it drops the capabilities {listed(dropped)}"
    if not own.get("privileged"):
        yield "(sysctl|/proc/sys/).*read-only", "/proc/sys is read-only, because the container is not privileged"
    if spec.get("automountServiceAccountToken") is False:
        yield "serviceaccount|in-?cluster", "automountServiceAccountToken is false"
    elif all(mount["mountPath"] != _TOKEN_DIRECTORY for mount in container.get("volumeMounts") or ()):
        account = f"ServiceAccount {spec.get('serviceAccountName')}"
        yield "serviceaccount/|in-?cluster", f"no token is mounted; see automountServiceAccountToken of {account}"
    if spec.get("enableServiceLinks", True):
        yield r"tcp://\d+\.", "enableServiceLinks sets NAME_PORT to tcp://IP:PORT for each Service"
    if (policy := spec.get("dnsPolicy")) in ("Default", "None"):
        yield _RESOLVER_ERROR, f"its dnsPolicy is {policy}, not the cluster's DNS"
    if spec.get("hostNetwork"):
        yield "in use|eaddrinuse", "hostNetwork shares the ports of its node"
        if policy == "ClusterFirst":
            yield _RESOLVER_ERROR, "with hostNetwork, the cluster's DNS needs the dnsPolicy ClusterFirstWithHostNet"
    elif others := [each["name"] for each in long_running_containers(spec) if each is not container]:
        yield "in use|eaddrinuse", f"it shares its ports with container {listed(others)}"
