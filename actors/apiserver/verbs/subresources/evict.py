"""The handler for pods/eviction, which deletes a Pod only if its PodDisruptionBudget (PDB) allows it.

A Pod that is not ready does not consume a disruption if enough other Pods are healthy or the PDB's policy is
AlwaysAllow. It is then deleted only if it has not changed since that check.
"""

from dataclasses import replace

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.admission.chain import admit_subresource_body
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.resource_version import wait_for_version
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema import fill_zero_values
from kubus.actors.apiserver.resources.validation import field
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.store import Write
from kubus.actors.apiserver.verbs.create import check_namespace
from kubus.actors.apiserver.verbs.delete import delete_admission_attributes, delete_object
from kubus.actors.apiserver.verbs.deletion import UNSAFE_OPTION, DeleteOptions, parse_delete_options
from kubus.actors.apiserver.verbs.write_requests import (
    admission_options,
    is_dry_run,
    read_body_as_kind,
    success_response,
)
from kubus.api import errors, features, meta, selectors
from kubus.api.meta import Object
from kubus.api.objects.disruption import disruption_target, sync_disruption_allowed
from kubus.api.objects.pods import TERMINAL_PHASES, is_ready

PDB_EXEMPT_PHASES = TERMINAL_PHASES | {"Pending"}  # Pod phases that no PDB protects
RETRY_AFTER_S = 10  # Retry-After while the PDB's status is out of date
MAX_DISRUPTED_PODS = 2000  # evictions that the disruption controller has not confirmed yet, as in Kubernetes
MAX_ATTEMPTS = 20  # retries after conflicts, as in Kubernetes
DISRUPTION_REASON = "EvictionByEvictionAPI"
MULTIPLE_PDBS_MESSAGE = (
    "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support."
)
PDB_VIOLATION_MESSAGE = "Cannot evict pod as it would violate the pod's disruption budget."


async def handle_eviction(server: Server, call: ApiCall, info: RequestInfo, pods: Resource) -> ApiResponse:
    eviction, warnings = await read_body_as_kind(call, info, "policy", "v1", "Eviction", older="policy/v1beta1")
    check_namespace(pods, info, eviction["metadata"])
    name = eviction["metadata"].get("name")
    if name != info.name:
        raise errors.bad_request("name in URL does not match name in Eviction object")
    options = _eviction_delete_options(eviction, info)
    attrs = AdmissionAttributes(
        server, call.identity, pods, info.namespace, name, "eviction", dry_run=options.dry_run,
        options=admission_options("CreateOptions", info), annotations=call.annotations, call=call,
    )  # fmt: skip
    await admit_subresource_body(server.hooks, attrs, eviction)
    for attempts_left in reversed(range(MAX_ATTEMPTS)):
        if await _try_evict(server, call, info, pods, options, attempts_left):
            break
    return success_response(code=201, warnings=warnings + attrs.warnings)


def _eviction_delete_options(eviction: Object, info: RequestInfo) -> DeleteOptions:
    given = eviction.get("deleteOptions") or {}
    if given.get(UNSAFE_OPTION):
        detail = "can not be set for pod eviction, try after removing the option"
        raise errors.invalid(
            "Eviction", info.name, [field.invalid(f"deleteOptions.{UNSAFE_OPTION}", True, detail)], group="policy"
        )
    if is_dry_run(info) and given.get("dryRun") not in (None, ["All"]):
        in_body = field.format_truncated(field.go_format, given["dryRun"])
        raise errors.bad_request(f"Non-matching dry-run options in request and content: [All] and {in_body}")
    options = parse_delete_options(given)
    return replace(options, dry_run=True) if is_dry_run(info) else options


async def _try_evict(
    server: Server, call: ApiCall, info: RequestInfo, pods: Resource, options: DeleteOptions, attempts_left: int
) -> bool:
    """Try to evict the current version of a Pod. Return False if it changed meanwhile and the caller should retry."""
    entry = await server.store.read(pods.key(info.namespace, info.name))
    if entry is None:
        raise errors.not_found("pods", info.name)
    pod = entry.content()
    budget, guarded = None, options
    if _is_subject_to_pdb(pod):
        await wait_for_version(server, "")  # another API server may have just created a PDB
        budget = _find_pdb(server, info.namespace, pod)
    if budget is not None and not _can_bypass_pdb(budget, pod):
        await _consume_disruption(server, call, info.namespace, budget["metadata"]["name"], pod, options.dry_run)
    elif options.resource_version is None and (budget is not None or _is_pending_and_not_terminating(pod)):
        guarded = replace(options, resource_version=pod["metadata"]["resourceVersion"])
    try:
        await delete_object(
            server,
            delete_admission_attributes(server, call, pods, info.namespace, info.name, guarded, info.verb),
            guarded,
            _mark_disruption_target,
            call,
        )
    except errors.ApiError as error:
        if error.reason != "Conflict" or guarded is options:
            raise
        if budget is not None:
            raise _pdb_not_processed_error(budget["metadata"]["name"]) from error
        if not attempts_left:
            raise
        return False
    return True


def _mark_disruption_target(pod: Object, now: float) -> None:
    pod["status"] = (pod.get("status") or {}) | (
        disruption_target(pod, DISRUPTION_REASON, "Eviction API: evicting", now) or {}
    )
    fill_zero_values({**pod, "spec": {}})  # only in the status, because the kubelet hashes the spec


def _is_subject_to_pdb(pod: Object) -> bool:
    """Return whether a PodDisruptionBudget can prevent the eviction of a Pod."""
    return not pod["metadata"].get("deletionTimestamp") and _pod_phase(pod) not in PDB_EXEMPT_PHASES


def _is_pending_and_not_terminating(pod: Object) -> bool:
    return not pod["metadata"].get("deletionTimestamp") and _pod_phase(pod) == "Pending"


def _pod_phase(pod: Object) -> str:
    """Return the phase, which is empty and not Pending after a status update that omits it."""
    return (pod.get("status") or {}).get("phase", "")


def _find_pdb(server: Server, namespace: str, pod: Object) -> Object | None:
    """Return the PDB that selects a Pod, or None. Raises ApiError if several do."""
    budgets = server.registry.builtin("poddisruptionbudgets", "policy")
    found = [
        entry.content() for entry in server.cache.for_resource(budgets).entries_with_prefix(budgets.key(namespace, ""))
    ]
    covering = [budget for budget in found if _pdb_selects_labels(budget, pod["metadata"].get("labels") or {})]
    if len(covering) > 1:
        raise errors.ApiError(500, "", MULTIPLE_PDBS_MESSAGE)
    return covering[0] if covering else None


def _pdb_selects_labels(budget: Object, labels: dict[str, str]) -> bool:
    return selectors.matches((budget.get("spec") or {}).get("selector"), labels)


def _can_bypass_pdb(budget: Object, pod: Object) -> bool:
    if is_ready(pod):
        return False
    status = budget.get("status") or {}
    healthy, desired = status.get("currentHealthy", 0), status.get("desiredHealthy", 0)
    always = (budget.get("spec") or {}).get("unhealthyPodEvictionPolicy") == "AlwaysAllow"
    return always or healthy >= desired > 0


async def _consume_disruption(
    server: Server, call: ApiCall, namespace: str, budget_name: str, pod: Object, dry_run: bool
) -> None:
    """Consume one disruption from a PDB. Raises ApiError (TooManyRequests) if none is allowed."""
    budgets = server.registry.builtin("poddisruptionbudgets", "policy")

    async def decrement_disruptions(budget: Object, entry: Entry) -> Write:
        status = budget.setdefault("status", {})
        _check_disruptions_allowed(budget, status)
        status["disruptionsAllowed"] -= 1
        if not status["disruptionsAllowed"]:
            sync_disruption_allowed(status, server.clock.wall())
        # The controller takes a Pod that is newer than its entry for a successor, and API servers' clocks can differ.
        evicted_at = max(meta.now_rfc3339(server.clock), pod["metadata"]["creationTimestamp"])
        status.setdefault("disruptedPods", {})[pod["metadata"]["name"]] = evicted_at
        return Write(budget)

    await server.store.update(budgets, namespace, budget_name, decrement_disruptions, dry_run=dry_run, call=call)


def _check_disruptions_allowed(budget: Object, status: Object) -> None:
    name, allowed = budget["metadata"]["name"], status.get("disruptionsAllowed", 0)
    if status.get("observedGeneration", 0) < budget["metadata"].get("generation", 0):
        raise _pdb_not_processed_error(name)
    if allowed < 0:
        reason = "pdb disruptions allowed is negative"
        raise _invalid_pdb_error(name, reason, cause=reason)
    if len(status.get("disruptedPods") or ()) > MAX_DISRUPTED_PODS:
        reason = "DisruptedPods map too big - too many evictions not confirmed by PDB controller"
        raise _invalid_pdb_error(name, reason, cause="too many pending evictions not confirmed by PDB controller")
    if not allowed:
        raise _pdb_violation_error(_denial_reason(name, status))


def _invalid_pdb_error(name: str, reason: str, cause: str) -> errors.ApiError:
    error = errors.forbidden("poddisruptionbudget.policy", name, reason)
    if features.enabled("EvictionErrorCauses"):
        message = f"The disruption budget {name} does not allow evicting pods currently: {cause}"
        error.details["causes"] = [errors.Cause("DisruptionBudget", message).to_dict()]
    return error


def _denial_reason(name: str, status: Object) -> str:
    condition = meta.get_condition(status.get("conditions"), "DisruptionAllowed") or {}
    message = condition.get("message") if condition.get("status") == "False" else ""
    if message and condition.get("reason") == "SyncFailed":
        return f"The disruption budget {name} does not allow evicting pods currently because it failed sync: {message}"
    healthy, desired = status.get("currentHealthy", 0), status.get("desiredHealthy", 0)
    if healthy <= desired:
        return f"The disruption budget {name} needs {desired} healthy pods and has {healthy} currently"
    more = f" ({condition['reason']}): {message}" if message else ""
    return f"The disruption budget {name} does not allow evicting pods currently{more}"


def _pdb_not_processed_error(name: str) -> errors.ApiError:
    return _pdb_violation_error(f"The disruption budget {name} is still being processed by the server.", RETRY_AFTER_S)


def _pdb_violation_error(reason: str, retry_after_s: int = 0) -> errors.ApiError:
    return errors.too_many_requests(PDB_VIOLATION_MESSAGE, retry_after_s, [errors.Cause("DisruptionBudget", reason)])
