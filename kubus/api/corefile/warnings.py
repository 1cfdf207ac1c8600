"""The API warnings for a write to the ConfigMap kube-system/coredns."""

import contextlib
from collections.abc import Collection, Mapping

from kubus.api.cluster_dns import COREFILE_KEY
from kubus.api.corefile import syntax
from kubus.api.corefile.directives import MAX_CHARS, read_corefile, shorten
from kubus.api.corefile.syntax import CorefileError

MAX_PROBLEMS = 15  # a response has at most 20 warnings
MAX_TUNING_CHARS = 600
ACCESS_PLUGINS = frozenset({"acl", "view"})  # ignoring them would answer clients that they exclude


def access_plugins(data: Mapping[str, str]) -> set[str]:
    """Return the plugins with which the Corefile in a ConfigMap's data restricts clients."""
    text = data.get(COREFILE_KEY, "")
    try:
        blocks = list(syntax.parse(text)) if len(text) <= MAX_CHARS else []
    except CorefileError:  # the server applies no part of such a Corefile, and the write gets a warning
        return set()
    return {directive.words[0] for block in blocks for directive in block.body} & ACCESS_PLUGINS


def corefile_warnings(
    data: Mapping[str, str], before: Mapping[str, str], domain: str, own_addresses: Collection[str]
) -> list[str]:
    """Return a warning for each problem, and one for the tuning that differs from the ConfigMap's data `before`.

    Every usual Corefile tunes CoreDNS, and repeating that for each edit would hide the other warnings.
    """
    try:
        corefile = read_corefile(data, domain, own_addresses)
    except CorefileError as error:
        return [f"Corefile: {error}; the built-in DNS server keeps its previous rules until it restarts"]
    warnings = [f"Corefile{f':{line}' if line else ''}: {text}" for line, text in corefile.problems[:MAX_PROBLEMS]]
    if (omitted := len(corefile.problems) - MAX_PROBLEMS) > 0:
        warnings.append(f"Corefile: {omitted} more directives have no effect")
    earlier: list[str] = []
    with contextlib.suppress(CorefileError):  # there was no Corefile, or none of it applied
        earlier = read_corefile(before, domain, own_addresses).tuning
    for verb, these, others in (("adding", corefile.tuning, set(earlier)), ("removing", earlier, set(corefile.tuning))):
        if changed := ", ".join(f'"{each}"' for each in dict.fromkeys(these) if each not in others):
            listed = shorten(changed, MAX_TUNING_CHARS)
            warnings.append(f"Corefile: {verb} {listed} has no effect on the built-in DNS server")
    return warnings
