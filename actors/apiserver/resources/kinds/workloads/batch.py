"""Defaulting and validation for Jobs and CronJobs."""

from zoneinfo import ZoneInfo

from kubus.actors.apiserver.resources.kinds.pods.placement import validate_label_selector
from kubus.actors.apiserver.resources.kinds.pods.pod_defaults import set_template_defaults
from kubus.actors.apiserver.resources.kinds.pods.pod_gates import inter_pod_affinity
from kubus.actors.apiserver.resources.kinds.pods.pod_spec import validate_template
from kubus.actors.apiserver.resources.kinds.pods.pod_warnings import name_warnings, template_warnings
from kubus.actors.apiserver.resources.kinds.pods.resource_lists import semantically_equal
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.kinds.workloads.job_policies import validate_job_policies
from kubus.actors.apiserver.resources.kinds.workloads.job_status import COMPLETIONS_SOFT_LIMIT, validate_status
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api import features, names, selectors
from kubus.api.errors import Cause
from kubus.api.meta import Object
from kubus.api.objects.cron import cron_error

MAX_INDEXED_PARALLELISM = 100_000
MAX_MANAGED_BY_CHARS = 63
MAX_CRON_JOB_NAME = 52  # leaves space for the timestamp suffix in its Job names

_JOB_LABEL_PREFIX = "batch.kubernetes.io/"
_UNLIMITED_BACKOFF = 2**31 - 1
_NUMERIC_SPEC_FIELDS = (
    "parallelism", "completions", "backoffLimit", "backoffLimitPerIndex", "maxFailedIndexes", "activeDeadlineSeconds",
    "ttlSecondsAfterFinished",
)  # fmt: skip
HIGH_PARALLELISM = 10_000
_NAME_USAGE_TEXT = "Pod names and hostnames"
_STATUS_COUNT_FIELDS = ("active", "failed", "ready", "succeeded", "terminating")
_SCHEDULING_FIELDS = frozenset({"affinity", "nodeSelector", "schedulingGates", "tolerations"})
_MUTABLE_METADATA = frozenset({"annotations", "labels"})
_CONTROLLER_UID_LABEL = f"{_JOB_LABEL_PREFIX}controller-uid"


class JobStrategy(StatusSubresourceStrategy):
    def default(self, obj: Object) -> None:
        spec = obj.setdefault("spec", {})
        if spec.get("completions") is None and spec.get("parallelism") is None:
            spec["completions"] = spec["parallelism"] = 1
        spec.setdefault("parallelism", 1)
        spec.setdefault("backoffLimit", _UNLIMITED_BACKOFF if "backoffLimitPerIndex" in spec else 6)
        spec.setdefault("completionMode", "NonIndexed")
        spec.setdefault("suspend", False)
        spec.setdefault("manualSelector", False)
        _set_failure_policy_defaults(spec)
        spec.setdefault("podReplacementPolicy", "Failed" if "podFailurePolicy" in spec else "TerminatingOrFailed")
        spec.setdefault("template", {}).setdefault("spec", {})
        labels = (spec["template"].get("metadata") or {}).get("labels")
        if labels and not obj["metadata"].get("labels"):
            obj["metadata"]["labels"] = labels  # shared, so that a new Job also gets the generated labels
        set_template_defaults(spec.get("template"))

    def prepare_for_create(self, obj: Object) -> None:
        super().prepare_for_create(obj)
        spec, metadata = obj["spec"], obj["metadata"]
        if not spec["manualSelector"]:
            labels = spec["template"].setdefault("metadata", {}).setdefault("labels", {})
            generated = _generated_labels(metadata)
            labels |= generated | labels
            selector = spec.setdefault("selector", {}).setdefault("matchLabels", {})
            selector.setdefault(_CONTROLLER_UID_LABEL, generated[_CONTROLLER_UID_LABEL])
            metadata.setdefault("labels", labels)  # as `default` would do at the next write
        if "labels" in metadata:
            metadata["labels"] = dict(metadata["labels"])

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj["spec"]
        causes, selector = validate_job_spec(spec, "spec"), spec.get("selector")
        labels = (spec["template"].get("metadata") or {}).get("labels") or {}
        if not spec.get("manualSelector") and selector is not None:
            causes = _validate_generated_selector(selector, labels, _generated_labels(obj["metadata"])) + causes
        if selector is None:
            causes.append(field.required("spec.selector"))
        if not validate_label_selector(selector, "") and not selectors.matches(selector, labels):
            detail = "`selector` does not match template `labels`"
            causes.append(field.invalid("spec.template.metadata.labels", labels or None, detail))
        return causes + _validate_indexed_hostnames(obj["metadata"].get("name", ""), spec)

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        spec, before = obj["spec"], old["spec"]
        fixed = ["selector", "completionMode", "podFailurePolicy", "backoffLimitPerIndex", "managedBy", "successPolicy"]
        has_started = bool((old.get("status") or {}).get("startTime"))
        is_mutable = before.get("suspend") and (
            not has_started or features.enabled("MutableSchedulingDirectivesForSuspendedJobs")
        )
        if not is_mutable or _immutable_template_fields(spec["template"]) != _immutable_template_fields(
            before["template"]
        ):
            fixed.insert(1, "template")
        if before.get("completionMode") != "Indexed":
            fixed.insert(0, "completions")
        elif spec.get("completions") not in (before.get("completions"), spec.get("parallelism")):
            detail = "can only be modified in tandem with spec.parallelism"
            return [field.invalid("spec.completions", spec.get("completions"), detail)]
        return [
            field.immutable(f"spec.{name}", go_structs.format_field(spec, "batch_v1.JobSpec", name))
            for name in fixed
            if not semantically_equal(spec.get(name), before.get(name))
        ]

    def warnings(self, obj: Object) -> list[str]:
        return name_warnings(obj["metadata"].get("name", ""), _NAME_USAGE_TEXT) + _job_spec_warnings(
            obj["spec"], "spec"
        )

    def update_warnings(self, obj: Object, old: Object) -> list[str]:
        return _job_spec_warnings(obj["spec"], "spec")

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        status = obj["status"]
        causes = [
            cause for name in _STATUS_COUNT_FIELDS for cause in field.non_negative(f"status.{name}", status.get(name))
        ]
        return (
            causes + _validate_uncounted_pods(status.get("uncountedTerminatedPods") or {}) + validate_status(obj, old)
        )


def _validate_indexed_hostnames(name: str, spec: Object) -> list[Cause]:
    """Validate that the Pod hostnames of an Indexed Job, NAME-INDEX, are DNS labels."""
    last = f"{name}-{(spec.get('completions') or 0) - 1}"
    if spec.get("completionMode") != "Indexed" or not spec.get("completions") or not names.dns_label(last):
        return []
    return [field.invalid("metadata.name", name, f"will not able to create pod with invalid DNS label: {last}")]


def _job_spec_warnings(spec: Object, path: str) -> list[str]:
    found = template_warnings(spec["template"], f"{path}.template")
    many = (spec.get("completions") or 0) > COMPLETIONS_SOFT_LIMIT and (spec.get("parallelism") or 0) > HIGH_PARALLELISM
    if many and spec.get("completionMode") == "Indexed":
        detail = (
            "In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, "
            "Kubernetes might not be able to track completedIndexes when a big number of indexes fail"
        )
        found.insert(0, f"{path}: {detail}")
    return found


def _immutable_template_fields(template: Object) -> Object:
    """Return the part of a template that is immutable even while the Job is suspended.

    Scheduling directives, container resources, labels and annotations are excluded.
    """
    spec = {name: value for name, value in template["spec"].items() if name not in _SCHEDULING_FIELDS}
    spec["affinity"] = inter_pod_affinity(template["spec"])
    for kind in ("containers", "initContainers"):
        if kind in spec and features.enabled("MutablePodResourcesForSuspendedJobs"):
            spec[kind] = [{key: part for key, part in one.items() if key != "resources"} for one in spec[kind]]
    metadata = {
        name: value for name, value in (template.get("metadata") or {}).items() if name not in _MUTABLE_METADATA
    }
    return {"metadata": metadata, "spec": spec}


def validate_job_spec(spec: Object, path: str) -> list[Cause]:
    """Validate the spec of a Job or of a CronJob's job template."""
    causes: list[Cause] = []
    for name in _NUMERIC_SPEC_FIELDS:
        causes += field.non_negative(f"{path}.{name}", spec.get(name))
    mode = spec.get("completionMode", "NonIndexed")
    causes += field.one_of(f"{path}.completionMode", mode, ("NonIndexed", "Indexed"), keep_order=True)
    if mode == "Indexed" and spec.get("completions") is None:
        causes.append(field.required(f"{path}.completions", "when completion mode is Indexed"))
    if mode == "Indexed" and (spec.get("parallelism") or 0) > MAX_INDEXED_PARALLELISM:
        detail = f"must be less than or equal to {MAX_INDEXED_PARALLELISM} when completion mode is Indexed"
        causes.append(field.invalid(f"{path}.parallelism", spec["parallelism"], detail))
    if (manager := spec.get("managedBy")) is not None:
        causes += field.to_causes(f"{path}.managedBy", manager, names.domain_prefixed_path(manager))
        if len(manager) > MAX_MANAGED_BY_CHARS:
            causes.append(field.too_long(f"{path}.managedBy", MAX_MANAGED_BY_CHARS))
    causes += validate_job_policies(spec, path) + validate_template(spec.get("template"), f"{path}.template")
    policy = ((spec.get("template") or {}).get("spec") or {}).get("restartPolicy", "Always")
    where = f"{path}.template.spec.restartPolicy"
    if policy == "Always":
        causes.append(field.required(where, 'valid values: "OnFailure", "Never"'))
    else:
        causes += field.one_of(where, policy, ("OnFailure", "Never"), keep_order=True)
    return causes


class CronJobStrategy(StatusSubresourceStrategy):
    def validate_name(self, name: str, prefix: bool = False) -> list[str]:
        wrong = super().validate_name(name, prefix)
        if not prefix and len(name) > MAX_CRON_JOB_NAME:
            wrong.append(f"must be no more than {MAX_CRON_JOB_NAME} characters")
        return wrong

    def default(self, obj: Object) -> None:
        spec = obj.setdefault("spec", {})
        spec.setdefault("concurrencyPolicy", "Allow")
        spec.setdefault("suspend", False)
        spec.setdefault("successfulJobsHistoryLimit", 3)
        spec.setdefault("failedJobsHistoryLimit", 1)
        job = spec.setdefault("jobTemplate", {}).setdefault("spec", {})
        job.setdefault("template", {}).setdefault("spec", {})
        set_template_defaults(job["template"])
        _set_failure_policy_defaults(job)

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj["spec"]
        schedule, path = spec.get("schedule", ""), "spec.schedule"
        causes = []
        if not schedule:
            causes.append(field.required(path))
        elif wrong := cron_error(schedule):
            causes.append(field.invalid(path, schedule, wrong))
        if (zone := spec.get("timeZone")) is not None and (wrong := time_zone_error(zone)):
            causes.append(field.invalid("spec.timeZone", zone, wrong))
        causes += field.one_of("spec.concurrencyPolicy", spec["concurrencyPolicy"], ("Allow", "Forbid", "Replace"))
        for name in ("startingDeadlineSeconds", "successfulJobsHistoryLimit", "failedJobsHistoryLimit"):
            causes += field.non_negative(f"spec.{name}", spec.get(name))
        return causes + _validate_job_template(spec["jobTemplate"]["spec"], "spec.jobTemplate.spec")

    def warnings(self, obj: Object) -> list[str]:
        return name_warnings(obj["metadata"].get("name", ""), _NAME_USAGE_TEXT) + self.update_warnings(obj, obj)

    def update_warnings(self, obj: Object, old: Object) -> list[str]:
        return _job_spec_warnings(obj["spec"]["jobTemplate"]["spec"], "spec.jobTemplate.spec")


def _validate_job_template(job: Object, path: str) -> list[Cause]:
    causes = validate_job_spec(job, path)
    if (selector := job.get("selector")) is not None:
        causes.append(
            field.invalid(
                f"{path}.selector",
                go_structs.format_struct(selector, "meta_v1.LabelSelector"),
                "`selector` will be auto-generated",
            )
        )
    if job.get("manualSelector"):
        causes.append(field.not_supported(f"{path}.manualSelector", True, ("nil", "false"), keep_order=True))
    return causes


def time_zone_error(zone: str) -> str:
    """Return why a time zone name is invalid, or "" if it is valid."""
    if not zone:
        return "timeZone must be nil or non-empty string"
    if zone.lower() == "local":
        return "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones"
    try:
        ZoneInfo(zone)
    except KeyError, OSError, ValueError:
        return f"unknown time zone {zone}"
    return ""


def _generated_labels(metadata: Object) -> dict[str, str]:
    labels = {"controller-uid": metadata.get("uid", ""), "job-name": metadata.get("name", "")}
    return labels | {_JOB_LABEL_PREFIX + key: value for key, value in labels.items()}


def _validate_generated_selector(selector: dict, labels: dict[str, str], generated: dict[str, str]) -> list[Cause]:
    """Validate that a Job's selector and Pod template labels agree with the labels that the API server generates."""
    causes = []
    for key, value in generated.items():
        at, detail = f"spec.template.metadata.labels[{key}]", f"must be '{value}'"
        if labels.get(key) != value:
            causes.append(field.invalid(at, labels, detail) if key in labels else field.required(at, detail))
    if not validate_label_selector(selector, "") and not selectors.matches(selector, generated):
        causes.append(
            field.invalid(
                "spec.selector",
                go_structs.format_struct(selector, "meta_v1.LabelSelector"),
                "`selector` not auto-generated",
            )
        )
    return causes


def _set_failure_policy_defaults(spec: Object) -> None:
    for rule in (spec.get("podFailurePolicy") or {}).get("rules") or ():
        for pattern in rule.get("onPodConditions") or ():
            pattern["status"] = pattern.get("status") or "True"


def _validate_uncounted_pods(uncounted: dict[str, list[str]]) -> list[Cause]:
    causes, seen = [], set()
    for kind in ("succeeded", "failed"):
        for i, uid in enumerate(uncounted.get(kind) or ()):
            at = f"status.uncountedTerminatedPods.{kind}[{i}]"
            if not uid:
                causes.append(field.invalid(at, uid, "must not be empty"))
            elif uid in seen:
                causes.append(field.duplicate(at, uid))
            seen.add(uid)
    return causes
