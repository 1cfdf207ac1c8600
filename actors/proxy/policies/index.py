"""An index of NetworkPolicies, Pods and Namespaces that renders rules incrementally.

A change marks only the affected policies and Pods for rendering. A Pod's address is an element of each peer set that it
belongs to, so a new Pod adds only a few elements, however many policies refer to it.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Set
from functools import lru_cache

from kubus.actors.proxy.nftables.family import IPV4, IpFamily
from kubus.actors.proxy.nftables.model import Element, ItemValue, Ruleset, RulesetFragment, RulesetItem
from kubus.actors.proxy.policies.peers import PeerSetIndex
from kubus.actors.proxy.policies.pod import BuiltinDns, NamedPort, Pod
from kubus.actors.proxy.policies.policy import EGRESS, INGRESS, PeerSelector, PeerSet, Policy
from kubus.actors.proxy.policies.rules import render_isolation, render_policy
from kubus.api.selectors import EVERYTHING

_POLICY, _POD = "NetworkPolicy ", "Pod "  # prefixes of ruleset owners; Service keys never contain a space
_DNS_POD_KEY = "kube-system/"  # no real Pod has an empty name
MAX_CACHED_LABEL_SETS = 1024  # within one call of `render`; each entry can name thousands of sets
SLOW_RENDER_COMPARISON_COUNT = 5_000  # Pod-selector comparisons that take about 10 ms if all match


class PolicyIndex:
    def __init__(self, nodes: Collection[str], family: IpFamily = IPV4, dns: BuiltinDns | None = None) -> None:
        """Create an empty index for one IP family. Policies are enforced for the Pods on `nodes`, the local nodes."""
        self._nodes, self.family = nodes, family
        self._policies: dict[str, Policy] = {}
        self._policies_in: dict[str, set[str]] = defaultdict(set)
        self._pods: dict[str, Pod] = {}
        self._pods_in: dict[str, set[str]] = defaultdict(set)
        self._namespaces: dict[str, Mapping[str, str]] = {}
        self._users: dict[PeerSet | NamedPort, set[str]] = {}  # keys of the policies that refer to each set
        self._peers = PeerSetIndex()  # the peer sets in `_users`
        self._changed: set[str] = set()  # ruleset owners to render
        if dns is not None:
            self.put_pod(_DNS_POD_KEY, dns.as_pod())

    def __len__(self) -> int:
        return len(self._policies)

    @property
    def has_changed(self) -> bool:
        return bool(self._changed)

    @property
    def is_render_expensive(self) -> bool:
        """Whether rendering may be slow, because a policy changed or many Pods must be matched against selectors."""
        comparisons = len(self._changed) * (1 + len(self._peers) + len(self._policies))
        return comparisons > SLOW_RENDER_COMPARISON_COUNT or any(owner.startswith(_POLICY) for owner in self._changed)

    def put_policy(self, key: str, new: Policy | None) -> None:
        old = self._policies.pop(key, None)
        if new is not None:
            self._policies[key] = new
        namespace = key.partition("/")[0]
        _update_set_membership(self._policies_in, namespace, key, new is not None)
        self._changed.add(_POLICY + key)
        if _pod_selector_and_directions(old) != _pod_selector_and_directions(new):
            self._mark_pods_changed(
                pod for pod in self._pods_in.get(namespace, ()) if self._pods[pod].node in self._nodes
            )
        before, after = _referenced_sets(old), _referenced_sets(new)
        self._release_sets(key, before - after)
        self._acquire_sets(key, after - before)

    def put_namespace(self, name: str, labels: Mapping[str, str] | None) -> None:
        if labels is None:
            self._namespaces.pop(name, None)
        else:
            self._namespaces[name] = labels
        if self._peers.uses_namespace_labels:
            self._mark_pods_changed(self._pods_in.get(name, ()))

    def put_pod(self, key: str, pod: Pod | None) -> None:
        _update_set_membership(self._pods_in, key.partition("/")[0], key, pod is not None)
        if pod is None:
            self._pods.pop(key, None)
        else:
            self._pods[key] = pod
        self._mark_pods_changed((key,))

    def is_pod_isolated(self, key: str) -> bool:
        """Return whether a Pod is on this machine and is selected by a policy."""
        pod = self._pods.get(key)
        return pod is not None and pod.node in self._nodes and bool(self._render_pod_isolation(pod))

    def render(self, ruleset: Ruleset) -> None:
        """Render the changed policies and Pods into the ruleset."""
        changed, self._changed = self._changed, set()
        peer_sets_of = lru_cache(MAX_CACHED_LABEL_SETS)(self._peer_set_names)  # replicas have the same labels
        for owner in changed:
            key = owner.partition(" ")[2]
            is_policy = owner.startswith(_POLICY)
            ruleset.put(
                owner, self._render_policy_items(key) if is_policy else self._render_pod_items(key, peer_sets_of)
            )

    def _peer_set_names(self, namespace: str, labels: frozenset[tuple[str, str]]) -> set[str]:
        return self._peers.set_names_for_pod(namespace, self._namespaces.get(namespace), dict(labels))

    def _render_policy_items(self, key: str) -> RulesetFragment:
        policy = self._policies.get(key)
        return render_policy(policy, self.family) if policy else {}

    def _render_pod_items(self, key: str, peer_sets_of: Callable[..., set[str]]) -> RulesetFragment:
        pod = self._pods.get(key)
        if pod is None:
            return {}
        items: dict[RulesetItem, ItemValue] = {
            Element(name, pod.ip): "" for name in peer_sets_of(pod.namespace, frozenset(pod.labels.items()))
        }
        items |= {
            Element(port.set_name, f"{pod.ip} . {number}"): ""
            for port, number in pod.ports.items()
            if port in self._users
        }
        return items | self._render_pod_isolation(pod) if pod.node in self._nodes else items

    def _render_pod_isolation(self, pod: Pod) -> dict[RulesetItem, ItemValue]:
        selecting = [
            policy
            for key in self._policies_in.get(pod.namespace, ())
            if (policy := self._policies[key]).pods.matches(pod.labels)
        ]
        items: dict[RulesetItem, ItemValue] = {}
        for direction in (INGRESS, EGRESS):
            if keys := [policy.key for policy in selecting if direction in policy.allowed]:
                items |= render_isolation(pod.ip, direction, keys, self.family)
        return items

    def _acquire_sets(self, policy: str, found: Set[PeerSet | NamedPort]) -> None:
        """Register a NetworkPolicy as a user of nftables sets, and add the matching Pods to the sets that are new."""
        new = {each for each in found if each not in self._users}
        for each in found:
            self._users.setdefault(each, set()).add(policy)
        self._update_peer_sets(new, True)

    def _release_sets(self, policy: str, found: Set[PeerSet | NamedPort]) -> None:
        """Unregister a NetworkPolicy from its nftables sets, and empty the sets that no other policy uses."""
        for each in found:
            self._users[each].discard(policy)
        unused = {each for each in found if not self._users[each]}
        for each in unused:
            del self._users[each]
        self._update_peer_sets(unused, False)

    def _update_peer_sets(self, found: Set[PeerSet | NamedPort], has: bool) -> None:
        peers = [each for each in found if isinstance(each, PeerSet)]
        for each in peers:
            self._peers.add_or_remove_peer_set(each, has)
        for namespace in self._matching_namespaces(selection for each in peers for selection in each.selections):
            self._mark_pods_changed(self._pods_in[namespace])
        if ports := {each for each in found if isinstance(each, NamedPort)}:
            self._mark_pods_changed(key for key, pod in self._pods.items() if not ports.isdisjoint(pod.ports))

    def _matching_namespaces(self, selections: Iterable[PeerSelector]) -> Iterator[str]:
        """Yield the namespaces in which any of these NetworkPolicy peer selectors can match Pods."""
        places = {each._replace(pods=EVERYTHING) for each in selections}
        anywhere = PeerSetIndex()
        anywhere.add_or_remove_peer_set(PeerSet("", frozenset(places)), True)
        for name in self._pods_in:
            if anywhere.set_names_for_pod(name, self._namespaces.get(name), {}):
                yield name

    def _mark_pods_changed(self, pods: Iterable[str]) -> None:
        self._changed.update(_POD + key for key in pods)


def _update_set_membership[T](sets: dict[str, set[T]], name: str, member: T, is_member: bool) -> None:
    """Add a member to a named set or remove it. An empty set is deleted."""
    if is_member:
        sets[name].add(member)
    elif name in sets:
        sets[name].discard(member)
        if not sets[name]:
            del sets[name]


def _pod_selector_and_directions(policy: Policy | None) -> object:
    return policy and (policy.pods, policy.allowed.keys())


def _referenced_sets(policy: Policy | None) -> set[PeerSet | NamedPort]:
    return {*policy.peer_sets, *policy.named_ports} if policy else set()
