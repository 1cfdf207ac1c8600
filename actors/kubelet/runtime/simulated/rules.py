"""The behaviour of simulated containers, which these Pod annotations control.

    simulated.kubus.dev/start-latency-ms: "200"       startup time (default: start_latency_ms in the config)
    simulated.kubus.dev/run-seconds: "5"              containers exit after this time
    simulated.kubus.dev/exit-code: "1"                their exit code (default: 0)
    simulated.kubus.dev/stop-seconds: "1"             time to exit after SIGTERM (default: 0)
    simulated.kubus.dev/ready: "false"                readiness probes fail
    simulated.kubus.dev/start-error: "no such file"   containers fail to start with this message
    simulated.kubus.dev/image-user: "0"               the USER of the images (default: a number other than 0)
    simulated.kubus.dev/cpu: 200m, /memory: 64Mi      reported usage per container (default: its requests)
    simulated.kubus.dev/container.NAME.RULE           a rule for one container, such as `container.web.exit-code`

Where the node cannot know something and no annotation states it, it assumes what lets the Pod run.
Every image exists, except those from a registry in the reserved `invalid` domain (RFC 2606), such as `a.invalid/b:1`.
By default, init containers and those of Jobs and Helm hooks succeed almost immediately. Others run until stopped.
The result of a Helm test is never assumed: without an exit code, its containers fail to start.

The containers of a Helm hook exit only if its `restartPolicy` is `Never` or `OnFailure`. If `kubectl run` waits for a
Pod and tries to attach to it, that attempt ends the Pod.
"""

import functools
from collections.abc import Mapping

from msgspec import Struct

from kubus.api.objects.pods import marks_helm_test

SIMULATION_ANNOTATION_PREFIX = "simulated.kubus.dev/"
DEFAULT_JOB_RUN_TIME_S = 0.05  # the default run time of containers that are expected to exit
DEFAULT_IMAGE_USER = "65532"  # any number but 0 satisfies runAsNonRoot
UNKNOWN_TEST_RESULT = (
    "a Helm test cannot run on a simulated node; use real nodes, or state its result with the annotation "
    f"{SIMULATION_ANNOTATION_PREFIX}exit-code"
)


class ContainerBehavior(Struct, frozen=True):
    start_latency_s: float
    run_s: float | None  # None runs until stopped
    exit_code: int = 0
    stop_s: float = 0.0
    start_error: str = ""
    exits_at_once: bool = False  # it should keep running, but exits before it can be Ready


def container_behavior(
    annotations: Mapping[str, str], container: str, is_finite: bool, start_latency_s: float
) -> ContainerBehavior:
    """Return a container's behaviour according to the Pod's annotations. Malformed numbers are ignored."""
    if lacks_test_result(annotations, container):
        return ContainerBehavior(start_latency_s, DEFAULT_JOB_RUN_TIME_S, start_error=UNKNOWN_TEST_RESULT)
    if not any(key.startswith(SIMULATION_ANNOTATION_PREFIX) for key in annotations):
        return ContainerBehavior(start_latency_s, DEFAULT_JOB_RUN_TIME_S if is_finite else None)

    annotation_value = functools.partial(_rule_value, annotations, container)
    latency_ms = _parse_non_negative_number(annotation_value("start-latency-ms"))
    run_s = _parse_non_negative_number(annotation_value("run-seconds"))
    exit_code = _parse_non_negative_number(annotation_value("exit-code"))
    exits_at_once = not is_finite and (bool(annotation_value("exit-code")) if run_s is None else run_s == 0)
    if run_s is None and (is_finite or annotation_value("exit-code")):
        run_s = DEFAULT_JOB_RUN_TIME_S
    return ContainerBehavior(
        start_latency_s=start_latency_s if latency_ms is None else latency_ms / 1000,
        run_s=run_s,
        exit_code=int(exit_code) if exit_code and exit_code < 2**31 else 0,  # an int32 in the Pod's status
        stop_s=_parse_non_negative_number(annotation_value("stop-seconds")) or 0.0,
        start_error=annotation_value("start-error"),
        exits_at_once=exits_at_once,
    )


def lacks_test_result(annotations: Mapping[str, str], container: str) -> bool:
    """Return whether a container belongs to a Helm test, and no annotation gives its exit code."""
    if not marks_helm_test(annotations):
        return False
    return _parse_non_negative_number(_rule_value(annotations, container, "exit-code")) is None


def image_user(annotations: Mapping[str, str], container: str) -> str:
    """Return the user that a container's image is assumed to name."""
    return _rule_value(annotations, container, "image-user") or DEFAULT_IMAGE_USER


def is_pullable(reference: str) -> bool:
    registry = reference.partition("/")[0].partition(":")[0]
    return not registry.endswith(".invalid")


def is_ready(annotations: Mapping[str, str]) -> bool:
    return annotations.get(SIMULATION_ANNOTATION_PREFIX + "ready", "true") != "false"


def _rule_value(annotations: Mapping[str, str], container: str, rule: str) -> str:
    of_pod = annotations.get(SIMULATION_ANNOTATION_PREFIX + rule, "")
    return annotations.get(f"{SIMULATION_ANNOTATION_PREFIX}container.{container}.{rule}", of_pod)


def _parse_non_negative_number(text: str) -> float | None:
    try:
        number = float(text)
    except ValueError:
        return None
    return number if number >= 0 else None
