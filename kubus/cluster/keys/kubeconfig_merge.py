"""Recognizes the entries of a kubeconfig that Kubus wrote, and merges them into a user's kubeconfig. No I/O.

Kubus' entries are recognized by the issuer of their certificates, which also works for files of earlier releases and
files that kubectl has rewritten. The merge edits YAML nodes, so that every other value keeps its type and spelling.
"""

import base64
from typing import Any

from kubus.api.certificate_fields import is_issued_by_kubus, is_same_ca
from kubus.runtime.user_files.documents import LARGE_SETTINGS, parse_document, parse_root
from kubus.runtime.user_files.files import UserFileError
from kubus.runtime.user_files.syntax import find_comments
from kubus.runtime.user_files.writing import dump_nodes, dump_yaml, string_node

SECTIONS = {"clusters": "cluster", "users": "user", "contexts": "context"}  # and the field of their entries
MANAGED_FIELDS = {
    "cluster": {"certificate-authority-data", "server"},
    "user": {"client-certificate-data", "client-key-data"},
    "context": {"cluster", "user"},
}
CERTIFICATE_FIELDS = {"cluster": "certificate-authority-data", "user": "client-certificate-data"}


class MergeError(Exception):
    """The kubeconfig cannot be merged. The message is for the user."""


def is_generated_by_kubus(text: str) -> bool:
    """Return whether a kubeconfig contains only the entries that one run of `kubus kubeconfig` writes."""
    try:
        document = parse_kubeconfig(text)
    except MergeError:
        return False
    extras = {key for key, value in document.items() if value} - {"apiVersion", "kind", "current-context", *SECTIONS}
    if extras or len(document.get("users") or ()) != 1 or any(find_comments(text)):
        return False
    clusters = {entry["name"] for entry in document.get("clusters") or ()}
    return all(
        entry.keys() == {"name", field}
        and entry[field].keys() == MANAGED_FIELDS[field]
        and (_has_kubus_certificate(field, entry) if field != "context" else entry["name"] in clusters)
        for section, field in SECTIONS.items()
        for entry in document.get(section) or ()
    )


def with_user_prefixed_contexts(text: str, user: str) -> str:
    """Return a kubeconfig with contexts named USER@CLUSTER, which do not conflict with the administrator's contexts."""
    document = parse_kubeconfig(text)
    for context in document["contexts"]:
        context["name"] = f"{user}@{context['name']}"
    document["current-context"] = f"{user}@{document['current-context']}"
    return dump_yaml(document)


def current_context(text: str) -> str:
    return str(parse_kubeconfig(text).get("current-context") or "")


def merge(existing: str, own: str, *, select: bool = False) -> str:
    """Return the kubeconfig `existing` with the entries of `own`. Raises MergeError.

    Entries that Kubus wrote earlier are updated and keep the fields that the user added. The current context changes
    only if there is none, or with `select`. Comments move to the top of the file.
    """
    before = parse_kubeconfig(existing)
    comments = "".join(f"{comment}\n" for comment in find_comments(existing))
    if not before:
        return comments + own
    _check_name_conflicts(before, parse_kubeconfig(own))
    root = _parse_nodes(existing)
    own_root = _parse_nodes(own)
    for section, field in SECTIONS.items():
        if not before.get(section):
            _set_yaml_value(root, section, _get_yaml_value(own_root, section))
            continue
        entries = _get_yaml_value(root, section).value
        by_name = {_get_yaml_value(entry, "name").value: entry for entry in entries}
        for entry in _get_yaml_value(own_root, section).value:
            if (old := by_name.get(_get_yaml_value(entry, "name").value)) is None:
                entries.append(entry)
                continue
            for key, value in _get_yaml_value(entry, field).value:
                _set_yaml_value(_get_yaml_value(old, field), key.value, value)
    for name in ("apiVersion", "kind", "current-context"):
        if not before.get(name) or (select and name == "current-context"):
            _set_yaml_value(root, name, _get_yaml_value(own_root, name))
    return comments + dump_nodes(root)


def refresh(existing: str, own: str) -> str:
    """Merge `own` into `existing` only if that has its current context, with the same CA. Raises MergeError."""
    before, context = parse_kubeconfig(existing), current_context(own)
    has_context = any(entry["name"] == context for entry in before.get("contexts") or ())
    return merge(existing, own) if has_context and _shared_clusters(before, parse_kubeconfig(own)) else existing


def _shared_clusters(before: dict[str, Any], own: dict[str, Any]) -> set[str]:
    """Return the names of the clusters that have the same CA in both kubeconfigs."""
    known = {entry["name"]: _certificate("cluster", entry) for entry in before.get("clusters") or ()}
    return {
        entry["name"]
        for entry in own["clusters"]
        if entry["name"] in known and is_same_ca(known[entry["name"]], _certificate("cluster", entry))
    }


def remove_cluster(existing: str, own: str) -> str:
    """Return the kubeconfig `existing` without the entries that have the names of those in `own`. Raises MergeError.

    Nothing is removed unless the cluster entry has the CA of `own`, because the name may belong to a newer cluster.
    """
    before, removed = parse_kubeconfig(existing), parse_kubeconfig(own)
    own_clusters = _shared_clusters(before, removed)
    if not own_clusters:
        return existing
    contexts = {
        entry["name"]
        for entry in before.get("contexts") or ()
        if entry["name"] in own_clusters and entry["context"].get("cluster") == entry["name"]
    }
    names = {"clusters": own_clusters, "contexts": contexts, "users": {entry["name"] for entry in removed["users"]}}
    return _without_entries(existing, before, names)


def remove_foreign_entries(existing: str, name: str) -> str:
    """Return the kubeconfig `existing` without the entries `name`, unless Kubus wrote them. Raises MergeError."""
    before = parse_kubeconfig(existing)
    found = {section: entry for section in SECTIONS for entry in before.get(section) or () if entry["name"] == name}
    if not found or ("clusters" in found and _has_kubus_certificate("cluster", found["clusters"])):
        return existing
    return _without_entries(existing, before, {section: {name} for section in SECTIONS})


def _without_entries(existing: str, before: dict[str, Any], names: dict[str, set[str]]) -> str:
    root = _parse_nodes(existing)
    for section in filter(before.get, SECTIONS):
        entries = _get_yaml_value(root, section)
        entries.value = [entry for entry in entries.value if _get_yaml_value(entry, "name").value not in names[section]]
    if before.get("current-context") in names["contexts"]:
        _set_yaml_value(root, "current-context", string_node(""))
    comments = "".join(f"{comment}\n" for comment in find_comments(existing))
    return comments + dump_nodes(root)


def _check_name_conflicts(before: dict[str, Any], own: dict[str, Any]) -> None:
    """Raise MergeError if an entry that Kubus did not write has the same name as an entry that Kubus adds."""
    for section, field in SECTIONS.items():
        wanted = {entry["name"]: entry[field] for entry in own[section]}
        for entry in before.get(section) or ():
            if (new := wanted.get(entry["name"])) is None:
                continue
            if field == "context":
                is_replaceable = all(entry[field].get(key) == value for key, value in new.items())
            else:
                is_replaceable = _has_kubus_certificate(field, entry)
            if not is_replaceable:
                raise MergeError(
                    f"it has a different {field} named {entry['name']!r}; rename or delete that {field}, or choose "
                    "another file with --output"
                )


def parse_kubeconfig(text: str) -> dict[str, Any]:
    """Return the content of a kubeconfig, which may be empty. Raises MergeError."""
    try:
        document = parse_document(text, "kubeconfig", LARGE_SETTINGS).value
    except UserFileError as error:
        line = f" (line {error.line})" if error.line else ""
        raise MergeError(f"the file is not valid YAML{line}: {error.problem.removeprefix('not YAML: ')}") from error
    if document is None:
        return {}
    if not isinstance(document, dict) or not (document.get("kind") == "Config" or document.keys() & SECTIONS.keys()):
        raise MergeError("the file is not a kubeconfig")
    for section, field in SECTIONS.items():
        entries = document.get(section) or []
        if not isinstance(entries, list) or not all(_is_valid_entry(entry, field) for entry in entries):
            raise MergeError(f"its `{section}` is not a list of entries with `name` and `{field}`")
        for entry in entries:
            entry[field] = entry.get(field) or {}
    return document


def _is_valid_entry(entry: Any, field: str) -> bool:
    return (
        isinstance(entry, dict)
        and isinstance(entry.get("name"), str | int | float)
        and isinstance(entry.get(field) or {}, dict)
    )


def _certificate(field: str, entry: dict[str, Any]) -> bytes:
    try:
        return base64.b64decode(entry[field][CERTIFICATE_FIELDS[field]])
    except LookupError, TypeError, ValueError:
        return b""


def _has_kubus_certificate(field: str, entry: dict[str, Any]) -> bool:
    try:
        return is_issued_by_kubus(_certificate(field, entry))
    except LookupError, TypeError, ValueError:
        return False


def _parse_nodes(text: str) -> Any:
    return parse_root(text, "kubeconfig", LARGE_SETTINGS)


def _get_yaml_value(mapping: Any, name: str) -> Any:
    found = [value for key, value in mapping.value if key.value == name]
    if not found:
        raise MergeError(f"`{name}` comes from a YAML merge key (<<), which --merge does not support")
    return found[-1]


def _set_yaml_value(mapping: Any, name: str, node: Any) -> None:
    if any(key.value == name for key, _ in mapping.value):
        mapping.value = [(key, node if key.value == name else value) for key, value in mapping.value]
    else:
        mapping.value.append((string_node(name), node))
