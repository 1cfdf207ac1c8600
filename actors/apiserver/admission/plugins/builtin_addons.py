"""The BuiltinAddons plugin, which lets CoreDNS replace the built-in DNS server, and warns about edits without effect.

Helm installs over an existing object only if its metadata names the release, and applies over it only if no other field
manager owns the fields. The objects whose names CoreDNS' chart uses are therefore created as that release would.
"""

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.resources.validation import field
from kubus.api import cluster_dns, errors
from kubus.api.addons import addon_of
from kubus.api.addresses import DNS, NAME_SERVER_PORT, dns_addresses, nodes_of_role
from kubus.api.cluster_dns import COREDNS, DNS_SERVICE_KEY, REQUESTED_ADDRESS_ANNOTATION, SYSTEM_NAMESPACE
from kubus.api.meta import Object, key_of
from kubus.api.name_servers import name_server_warnings
from kubus.runtime.offload import run_in_thread

WORKLOADS = ("deployments.apps", "daemonsets.apps")
HELM_KEYS = {
    "services": DNS_SERVICE_KEY,
    "configmaps": f"{SYSTEM_NAMESPACE}/{COREDNS}",
    "deployments.apps": f"{SYSTEM_NAMESPACE}/{COREDNS}",
}
DESCRIPTIVE_CONFIG_MAPS = ("kube-proxy", "kubeadm-config")
SERVICES_PREFIX = b"/registry/services/"
APISERVER_USER = "system:apiserver"


def offer_to_helm(attrs: AdmissionAttributes, obj: Object, _: None) -> None:
    if attrs.identity.user != APISERVER_USER or key_of(obj) != HELM_KEYS[attrs.resource.group_resource]:
        return
    metadata = obj["metadata"]
    metadata.setdefault("labels", {}).update({cluster_dns.OWNER_LABEL: "Helm", cluster_dns.BUILTIN_LABEL: "true"})
    release = {"meta.helm.sh/release-name": COREDNS, "meta.helm.sh/release-namespace": SYSTEM_NAMESPACE}
    metadata.setdefault("annotations", {}).update(release)
    for entry in metadata.get("managedFields") or ():
        entry.update(manager="helm", operation="Apply")


def keep_field_managers(attrs: AdmissionAttributes, workload: Object, old: Object) -> None:
    """Do not let an edit without effect own fields, which would conflict with the real workload when it is applied."""
    if addon_of(old) and addon_of(workload) and "managedFields" in old["metadata"]:
        workload["metadata"]["managedFields"] = old["metadata"]["managedFields"]


def keep_dns_address(attrs: AdmissionAttributes, service: Object, old: Object | None) -> None:
    """Give another cluster IP to a DNS server's Service that asks for that of kube-dns, which will lead to its Pods.

    Kubelets and the proxies find cluster DNS by the name kube-dns, so the address cannot move to another Service.
    """
    spec, metadata = service.get("spec") or {}, service["metadata"]
    address = spec.get("clusterIP") or next(iter(spec.get("clusterIPs") or ()), "")
    if not address or attrs.namespace != SYSTEM_NAMESPACE or f"{attrs.namespace}/{attrs.name}" == DNS_SERVICE_KEY:
        return
    if old is not None:
        if address != (old["metadata"].get("annotations") or {}).get(REQUESTED_ADDRESS_ANNOTATION):
            return
        spec.update(clusterIP=old["spec"].get("clusterIP"), clusterIPs=list(cluster_dns.addresses_of(old)))
    else:
        is_server = spec.get("selector") and any(
            port.get("port") == NAME_SERVER_PORT for port in spec.get("ports") or ()
        )
        if not is_server or address not in dns_addresses(attrs.deps.config) or not _controls_dns_service(attrs):
            return
        for name in ("clusterIP", "clusterIPs"):
            spec.pop(name, None)
        attrs.warnings.append(
            f"spec.clusterIP: {address} stays with the Service kube-dns, which now selects the Pods of this Service; "
            "this Service gets another cluster IP"
        )
    metadata["annotations"] = {**(metadata.get("annotations") or {}), REQUESTED_ADDRESS_ANNOTATION: address}


def as_replaceable(obj: Object, old: Object) -> Object:
    """Return the stored object to validate an update against. A real workload may bring its own selector."""
    if addon_of(old) is None or addon_of(obj) is not None:
        return old
    return {**old, "spec": {**old["spec"], "selector": (obj.get("spec") or {}).get("selector")}}


def warn_about_workload(attrs: AdmissionAttributes, workload: Object | None, old: Object) -> None:
    addon = addon_of(old)
    if addon is None or (workload is not None and workload["spec"] == old["spec"]):
        return
    subject = f"this {addon.kind} only reports the readiness of Kubus' built-in {addon.component}"
    if workload is None:
        attrs.warnings.append(f"{subject}, which keeps running")
    elif addon_of(workload) is None:
        end = "answers until the Service kube-dns selects them" if addon.role == DNS else "keeps running"
        attrs.warnings.append(f"this {addon.kind} now starts Pods; Kubus' built-in {addon.component} {end}")
    else:
        hint = f"; the ConfigMap {COREDNS} applies without a restart" if addon.role == DNS else ""
        attrs.warnings.append(f"{subject}, so changing, scaling or restarting it has no effect{hint}")


async def warn_about_config_map(attrs: AdmissionAttributes, config_map: Object | None, old: Object | None) -> None:
    if attrs.namespace != SYSTEM_NAMESPACE or attrs.identity.user == APISERVER_USER:
        return
    if attrs.name in DESCRIPTIVE_CONFIG_MAPS and old is not None and cluster_dns.is_created_by_kubus(old):
        if config_map is None or config_map.get("data") != old.get("data"):
            attrs.warnings.append("this ConfigMap only describes the cluster, and no component of Kubus reads it")
    elif attrs.name == COREDNS and _serves_dns(attrs):
        data, before = cluster_dns.builtin_dns_settings(config_map), cluster_dns.builtin_dns_settings(old)
        if data and data != before:
            config = attrs.deps.config
            arguments = data, before, config.network.domain, dns_addresses(config)
            attrs.warnings += await run_in_thread(_check_corefile, *arguments)
    elif attrs.name == cluster_dns.KUBE_DNS and config_map is not None and _serves_dns(attrs):
        domain = attrs.deps.config.network.domain
        attrs.warnings += await run_in_thread(name_server_warnings, config_map.get("data") or {}, domain)


def _check_corefile(data: Object, before: Object, domain: str, own_addresses: list[str]) -> list[str]:
    """Return the warnings for a changed Corefile. Raises ApiError if it adds a restriction that would not apply."""
    from kubus.api.corefile.warnings import access_plugins, corefile_warnings  # most clusters keep the default Corefile

    if added := access_plugins(data) - access_plugins(before):
        detail = f'the built-in DNS server cannot restrict clients with "{min(added)}"; install CoreDNS first'
        raise errors.invalid("ConfigMap", COREDNS, [field.forbidden("data[Corefile]", detail)])
    return corefile_warnings(data, before, domain, own_addresses)


def _dns_service(attrs: AdmissionAttributes) -> Object | None:
    entry = attrs.deps.cache.for_prefix(SERVICES_PREFIX).entries.get(SERVICES_PREFIX + DNS_SERVICE_KEY.encode())
    return None if entry is None else entry.decode()


def _serves_dns(attrs: AdmissionAttributes) -> bool:
    """Return whether the built-in server answers the queries of Pods. Its Service returns soon after a deletion."""
    service = _dns_service(attrs)
    return bool(nodes_of_role(attrs.deps.config, DNS)) if service is None else cluster_dns.is_builtin_dns(service)


def _controls_dns_service(attrs: AdmissionAttributes) -> bool:
    return _serves_dns(attrs) or cluster_dns.followed_service(_dns_service(attrs)) != ""
