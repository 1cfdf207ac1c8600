"""The rules for the objects that a Pod needs: ConfigMaps, Secrets and PersistentVolumeClaims."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from kubus.api.meta import is_terminating
from kubus.api.objects.local_volumes import is_unused
from kubus.api.objects.pods import init_and_regular_containers, volume_claim_name
from kubus.api.quantity import bytes_of
from kubus.api.selectors import format_selector
from kubus.diagnosis.facts import Facts, namespace_of
from kubus.diagnosis.model import Diagnosis, because, failed, joined, missing, progressing, working
from kubus.diagnosis.resources import CLAIMS, STORAGE_CLASSES, VOLUMES
from kubus.runtime.objects import ReadOnlyObject

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, PersistentVolume, PersistentVolumeClaim, Pod, PodSpec

SELECTED_NODE_ANNOTATION = "volume.kubernetes.io/selected-node"
NO_PROVISIONER = "kubernetes.io/no-provisioner"
ROOT_CA_CONFIG_MAP = "kube-root-ca.crt"  # a controller creates it, possibly after a namespace's first Pod


def config_problems(pod: Pod, facts: Facts) -> Iterator[Diagnosis]:
    for kind, reference in _config_references(pod["spec"]):
        name = name_in(reference)
        if not reference or not name or reference.get("optional") or name == ROOT_CA_CONFIG_MAP:
            continue
        if (found := facts.get(f"{kind.lower()}s", name, namespace_of(pod))) is None:
            yield missing(kind, name, namespace_of(pod))
            continue
        keys = [*(found.get("data") or ()), *(found.get("binaryData") or ())]
        for item in reference.get("items") or [reference]:
            if "key" in item and item["key"] not in keys:
                yield failed(found, f"it has no key {item['key']}" + (f", only {', '.join(keys)}" if keys else ""))


def _config_references(spec: PodSpec) -> Iterator[tuple[str, ReadOnlyObject | None]]:
    for volume in spec.get("volumes") or ():
        yield from (("ConfigMap", volume.get("configMap")), ("Secret", volume.get("secret")))
        for source in (volume.get("projected") or {}).get("sources") or ():
            yield from (("ConfigMap", source.get("configMap")), ("Secret", source.get("secret")))
    for container in init_and_regular_containers(spec):
        yield from environment_references(container)


def environment_references(container: Container) -> Iterator[tuple[str, ReadOnlyObject | None]]:
    for source in container.get("envFrom") or ():
        yield from (("ConfigMap", source.get("configMapRef")), ("Secret", source.get("secretRef")))
    for variable in container.get("env") or ():
        origin = variable.get("valueFrom") or {}
        yield from (("ConfigMap", origin.get("configMapKeyRef")), ("Secret", origin.get("secretKeyRef")))


def has_recent_reference(pod: Pod, facts: Facts) -> bool:
    """Return whether an object that a Pod needs is so new that the scheduler or kubelet may not have tried it."""
    spec, pod_name = pod["spec"], pod["metadata"]["name"]
    names = [(f"{kind.lower()}s", name_in(reference)) for kind, reference in _config_references(spec)]
    names += [("persistentvolumeclaims", volume_claim_name(pod_name, each) or "") for each in spec.get("volumes") or ()]
    objects = (facts.get(resource, name, namespace_of(pod)) for resource, name in names)
    return any(each and not facts.is_overdue(each) for each in objects)


def name_in(reference: ReadOnlyObject | None) -> str:
    return (reference.get("name") or reference.get("secretName") or "") if reference else ""


def claim_problems(pod: Pod, facts: Facts) -> Iterator[Diagnosis]:
    for volume in pod["spec"].get("volumes") or ():
        if name := volume_claim_name(pod["metadata"]["name"], volume):
            if claim := facts.get(CLAIMS, name, namespace_of(pod)):
                yield failed(claim, "it is being deleted") if is_terminating(claim) else diagnose_claim(claim, facts)
            elif "ephemeral" not in volume:  # otherwise a controller creates the claim
                yield missing("PersistentVolumeClaim", name, namespace_of(pod))


def diagnose_claim(claim: PersistentVolumeClaim, facts: Facts) -> Diagnosis:
    spec, phase = claim["spec"], (claim.get("status") or {}).get("phase")
    if phase == "Bound":
        return _creation_problem(claim, facts) or working(claim, joined("it is bound", _describe_resize(claim, facts)))
    if phase == "Lost":
        return failed(claim, f"it has lost its PersistentVolume {spec.get('volumeName')}")
    size = spec["resources"]["requests"]["storage"]
    text = f"it has no volume of {size} with {', '.join(spec['accessModes'])}"
    if selector := spec.get("selector"):
        text += f" and the labels {format_selector(selector)}"
    volume, class_name = spec.get("volumeName"), spec.get("storageClassName")
    if volume and not facts.get(VOLUMES, volume):
        return because(progressing(claim, text), missing("PersistentVolume", volume))
    storage_class = facts.get(STORAGE_CLASSES, class_name or "") or {}
    is_requested = volume or SELECTED_NODE_ANNOTATION in (claim["metadata"].get("annotations") or {})
    is_deferred = storage_class.get("volumeBindingMode") == "WaitForFirstConsumer" and not is_requested
    if is_deferred and not any(event.get("type") == "Warning" for event in facts.events(claim)):
        return working(claim, "it will be bound when a Pod uses it")
    # Static volumes can have a class that does not exist as an object.
    is_static = storage_class.get("provisioner", NO_PROVISIONER) == NO_PROVISIONER
    offers = [
        _describe_volume(each)
        for each in facts.select(VOLUMES)
        if is_static and (each["spec"].get("storageClassName") or "") == (class_name or "")
    ]
    if class_name and not (storage_class or offers or volume):
        return because(progressing(claim, text), missing("StorageClass", class_name))
    events = sorted(facts.events(claim), key=lambda event: event.get("type") != "Warning")
    detail = f"its class has only {'; '.join(offers)}" if offers and not volume else events and events[0].get("message")
    return failed(claim, joined(text, detail), when=facts.is_overdue(claim))


def _describe_resize(claim: PersistentVolumeClaim, facts: Facts) -> str:
    wanted, size = (
        claim["spec"]["resources"]["requests"]["storage"],
        (claim["status"].get("capacity") or {}).get("storage"),
    )
    is_short = size and bytes_of(size) < bytes_of(wanted)
    return joined(f"it has only {size} of the requested {wanted}", facts.current_warning(claim)) if is_short else ""


def _creation_problem(claim: PersistentVolumeClaim, facts: Facts) -> Diagnosis | None:
    """A claim of a built-in StorageClass is bound before a node has tried to create its volume."""
    if (warning := facts.current_warning(claim)) and (name := claim["spec"].get("volumeName")):
        volume = facts.get(VOLUMES, name)
        if volume and is_unused(volume):
            return failed(claim, joined("its volume cannot be created", warning), when=facts.is_overdue(claim))
    return None


def _describe_volume(volume: PersistentVolume) -> str:
    spec = volume["spec"]
    traits = [spec["capacity"]["storage"], *spec["accessModes"], (volume.get("status") or {}).get("phase", "Pending")]
    if spec.get("volumeMode") == "Block":
        traits.append("Block")
    if holder := spec.get("claimRef"):
        traits.append(f"claimRef {holder.get('namespace')}/{holder.get('name')}")
    return f"the PersistentVolume {volume['metadata']['name']} ({', '.join(map(str, traits))})"
