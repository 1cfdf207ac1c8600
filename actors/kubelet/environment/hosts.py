"""Pure functions that generate a Pod's /etc/hosts file and DNS configuration."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.container_spec import fqdn_of, hostname_of
from kubus.api.machine.resolver import Dns

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod, PodDNSConfig

HOSTS_HEADER = "# Kubernetes-managed hosts file.\n"
HOSTS_HEADER_HOST_NETWORK = "# Kubernetes-managed hosts file (host network).\n"
LOCALHOST_ENTRIES = (
    "127.0.0.1\tlocalhost\n"
    "::1\tlocalhost ip6-localhost ip6-loopback\n"
    "fe00::0\tip6-localnet\n"
    "fe00::0\tip6-mcastprefix\n"
    "fe00::1\tip6-allnodes\n"
    "fe00::2\tip6-allrouters\n"
)
NDOTS = "ndots:5"  # so that service.namespace is tried within the cluster first
MAX_SEARCH_DOMAINS = 32  # the API limit; extra search domains are dropped
MAX_NAMESERVERS = 3  # the resolver limit; extra nameservers are dropped


def hosts_file(pod: Pod, pod_ips: Sequence[str], domain: str, node_hosts: str) -> str:
    """Return the Pod's /etc/hosts. For a hostNetwork Pod, it is based on the node's file, `node_hosts`."""
    if pods.is_host_network(pod):
        text = HOSTS_HEADER_HOST_NETWORK + node_hosts
    else:
        text = HOSTS_HEADER + LOCALHOST_ENTRIES
        override = pod["spec"].get("hostnameOverride")
        hostname = override or hostname_of(pod, domain).partition(".")[0]
        names = "\t".join(name for name in (fqdn_of(pod, domain), hostname) if name)
        text += "".join(f"{ip}\t{names}\n" for ip in pod_ips)
    aliases = pod["spec"].get("hostAliases") or ()
    if aliases:
        text += "\n# Entries added by HostAliases.\n"
        text += "".join(f"{alias['ip']}\t" + "\t".join(alias.get("hostnames") or ()) + "\n" for alias in aliases)
    return text


def uses_cluster_dns(pod: Pod) -> bool:
    policy = pod["spec"].get("dnsPolicy") or "ClusterFirst"
    return policy == "ClusterFirstWithHostNet" or (policy == "ClusterFirst" and not pods.is_host_network(pod))


def pod_dns_config(pod: Pod, cluster_dns: Sequence[str], domain: str, node: Dns) -> Dns:
    """Return the Pod's DNS configuration from its dnsPolicy and dnsConfig. `node` is the node's configuration."""
    policy, extra = pod["spec"].get("dnsPolicy"), pod["spec"].get("dnsConfig") or {}
    if uses_cluster_dns(pod) and cluster_dns:
        suffixes = [f"{pods.namespace(pod)}.svc.{domain}", f"svc.{domain}", domain]
        base = Dns(tuple(cluster_dns), (*suffixes, *node.searches), (NDOTS,))
    elif policy == "None":
        base = Dns()
    else:
        base = node
    return _apply_dns_config(base, extra)


def _apply_dns_config(base: Dns, extra: PodDNSConfig) -> Dns:
    options = {option.partition(":")[0]: option for option in base.options}
    for option in extra.get("options") or ():
        value = option.get("value")
        options[option["name"]] = option["name"] if value in (None, "") else f"{option['name']}:{value}"
    servers = dict.fromkeys((*base.servers, *(extra.get("nameservers") or ())))
    searches = dict.fromkeys((*base.searches, *(extra.get("searches") or ())))
    return Dns(tuple(servers), tuple(searches), tuple(options.values()))


def within_resolver_limits(wanted: Dns) -> tuple[Dns, list[str]]:
    """Return the part of a DNS configuration that applies, and Kubernetes' warning for each list that was cut."""
    applied = Dns(wanted.servers[:MAX_NAMESERVERS], wanted.searches[:MAX_SEARCH_DOMAINS], wanted.options)
    template = "{} limits were exceeded, some {} have been omitted, the applied {} line is: {}"
    warnings = []
    if applied.servers != wanted.servers:
        warnings.append(template.format("Nameserver", "nameservers", "nameserver", " ".join(applied.servers)))
    if applied.searches != wanted.searches:
        warnings.append(template.format("Search Line", "search paths", "search", " ".join(applied.searches)))
    return applied, warnings
