"""The rules for the objects that a Pod needs: ConfigMaps, Secrets and PersistentVolumeClaims."""

from collections.abc import Iterator

from kubus.api.meta import Object, is_terminating
from kubus.api.objects.local_volumes import is_unused
from kubus.api.objects.pods import volume_claim_name
from kubus.diagnosis.facts import Facts, Query, namespace_of
from kubus.diagnosis.model import Diagnosis, because, failed, joined, missing, progressing, working

SELECTED_NODE_ANNOTATION = "volume.kubernetes.io/selected-node"
ROOT_CA_CONFIG_MAP = "kube-root-ca.crt"  # a controller creates it, possibly after a namespace's first Pod


def config_problems(pod: Object, facts: Facts) -> Iterator[Diagnosis]:
    for kind, reference in _config_references(pod["spec"]):
        name = _name_in(reference)
        if not reference or not name or reference.get("optional") or name == ROOT_CA_CONFIG_MAP:
            continue
        if (found := facts.get(f"{kind.lower()}s", name, namespace_of(pod))) is None:
            yield missing(kind, name, namespace_of(pod))
            continue
        keys = [*(found.get("data") or ()), *(found.get("binaryData") or ())]
        for item in reference.get("items") or [reference]:
            if "key" in item and item["key"] not in keys:
                yield failed(found, f"it has no key {item['key']}" + f", only {', '.join(keys)}" * bool(keys))


def _config_references(spec: Object) -> Iterator[tuple[str, Object | None]]:
    for kind, field in (("ConfigMap", "configMap"), ("Secret", "secret")):
        for volume in spec.get("volumes") or ():
            for source in (volume.get("projected") or {}).get("sources") or [volume]:
                yield kind, source.get(field)
        for container in (*(spec.get("initContainers") or ()), *spec["containers"]):
            for source in container.get("envFrom") or ():
                yield kind, source.get(f"{field}Ref")
            for variable in container.get("env") or ():
                yield kind, (variable.get("valueFrom") or {}).get(f"{field}KeyRef")


def has_recent_reference(pod: Object, facts: Facts) -> bool:
    """Return whether an object that a Pod needs is so new that the scheduler or kubelet may not have tried it."""
    spec, pod_name = pod["spec"], pod["metadata"]["name"]
    names = [(f"{kind.lower()}s", _name_in(reference)) for kind, reference in _config_references(spec)]
    names += [("persistentvolumeclaims", volume_claim_name(pod_name, each) or "") for each in spec.get("volumes") or ()]
    objects = (facts.get(resource, name, namespace_of(pod)) for resource, name in names)
    return any(each and not facts.is_overdue(each) for each in objects)


def _name_in(reference: Object | None) -> str:
    return (reference.get("name") or reference.get("secretName") or "") if reference else ""


def claim_problems(pod: Object, facts: Facts) -> Iterator[Diagnosis]:
    for volume in pod["spec"].get("volumes") or ():
        if name := volume_claim_name(pod["metadata"]["name"], volume):
            if claim := facts.get("persistentvolumeclaims", name, namespace_of(pod)):
                yield failed(claim, "it is being deleted") if is_terminating(claim) else diagnose_claim(claim, facts)
            elif "ephemeral" not in volume:  # otherwise a controller creates the claim
                yield missing("PersistentVolumeClaim", name, namespace_of(pod))


def diagnose_claim(claim: Object, facts: Facts) -> Diagnosis:
    spec, phase = claim["spec"], (claim.get("status") or {}).get("phase")
    if phase == "Bound":
        return _creation_problem(claim, facts) or working(claim, "it is bound")
    if phase == "Lost":
        return failed(claim, f"it has lost its PersistentVolume {spec.get('volumeName')}")
    size = spec["resources"]["requests"]["storage"]
    text = f"it has no volume of {size} with {', '.join(spec['accessModes'])}"
    volume, class_name = spec.get("volumeName"), spec.get("storageClassName")
    if volume and not facts.get("persistentvolumes", volume):
        return because(progressing(claim, text), missing("PersistentVolume", volume))
    storage_class = facts.get("storageclasses.storage.k8s.io", class_name or "") or {}
    is_requested = volume or SELECTED_NODE_ANNOTATION in (claim["metadata"].get("annotations") or {})
    is_deferred = storage_class.get("volumeBindingMode") == "WaitForFirstConsumer" and not is_requested
    if is_deferred and not any(event.get("type") == "Warning" for event in facts.events(claim)):
        return working(claim, "it will be bound when a Pod uses it")
    # Static volumes can have a class that does not exist as an object.
    offers = [
        _describe_volume(each)
        for each in facts.ask(Query("persistentvolumes"))
        if not storage_class and (each["spec"].get("storageClassName") or "") == (class_name or "")
    ]
    if class_name and not (storage_class or offers or volume):
        return because(progressing(claim, text), missing("StorageClass", class_name))
    events = sorted(facts.events(claim), key=lambda event: event.get("type") != "Warning")
    detail = f"its class has only {'; '.join(offers)}" if offers and not volume else events and events[0].get("message")
    return failed(claim, joined(text, detail), when=facts.is_overdue(claim))


def _creation_problem(claim: Object, facts: Facts) -> Diagnosis | None:
    """A claim of a built-in StorageClass is bound before a node has tried to create its volume."""
    if (warning := facts.current_warning(claim)) and (name := claim["spec"].get("volumeName")):
        volume = facts.get("persistentvolumes", name)
        if volume and is_unused(volume):
            return failed(claim, joined("its volume cannot be created", warning), when=facts.is_overdue(claim))
    return None


def _describe_volume(volume: Object) -> str:
    spec = volume["spec"]
    traits = [spec["capacity"]["storage"], *spec["accessModes"], (volume.get("status") or {}).get("phase", "Pending")]
    return f"the PersistentVolume {volume['metadata']['name']} ({', '.join(traits)})"
