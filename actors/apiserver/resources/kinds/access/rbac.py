"""Validation for Roles, ClusterRoles and their bindings. Privilege escalation is checked elsewhere."""

from kubus.actors.apiserver.resources.kinds.pods.placement import validate_label_selector
from kubus.actors.apiserver.resources.resource import Strategy
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object

GROUP = "rbac.authorization.k8s.io"


class _RbacStrategy(Strategy):
    allow_create_on_update = True

    def validate_name(self, name: str, prefix: bool = False) -> list[str]:
        return names.path_segment(name)


class RoleStrategy(_RbacStrategy):
    namespaced = True

    def validate(self, obj: Object) -> list[Cause]:
        causes = []
        for i, rule in enumerate(obj.get("rules") or ()):
            causes += self._validate_rule(rule, f"rules[{i}]")
        return causes

    def _validate_rule(self, rule: Object, at: str) -> list[Cause]:
        causes = []
        if not rule.get("verbs"):
            causes.append(field.required(f"{at}.verbs", "verbs must contain at least one value"))
        urls = rule.get("nonResourceURLs")
        if urls:
            if self.namespaced:
                detail = "namespaced rules cannot apply to non-resource URLs"
                causes.append(field.invalid(f"{at}.nonResourceURLs", urls, detail))
            if rule.get("apiGroups") or rule.get("resources") or rule.get("resourceNames"):
                detail = "rules cannot apply to both regular resources and non-resource URLs"
                causes.append(field.invalid(f"{at}.nonResourceURLs", urls, detail))
            return causes
        if not rule.get("apiGroups"):
            causes.append(field.required(f"{at}.apiGroups", "resource rules must supply at least one api group"))
        if not rule.get("resources"):
            causes.append(field.required(f"{at}.resources", "resource rules must supply at least one resource"))
        return causes


class ClusterRoleStrategy(RoleStrategy):
    namespaced = False

    def validate(self, obj: Object) -> list[Cause]:
        causes = super().validate(obj)
        aggregation = obj.get("aggregationRule")
        if aggregation is not None and not aggregation.get("clusterRoleSelectors"):
            detail = "at least one clusterRoleSelector required if aggregationRule is non-nil"
            causes.append(field.required("aggregationRule.clusterRoleSelectors", detail))
        for i, selector in enumerate((aggregation or {}).get("clusterRoleSelectors") or ()):
            if validate_label_selector(selector, ""):
                causes.append(
                    field.invalid(f"aggregationRule.clusterRoleSelectors[{i}]", None, "invalid label selector.")
                )
        return causes


class RoleBindingStrategy(_RbacStrategy):
    """Defaulting and validation for RoleBindings, in which a ServiceAccount subject does not need a namespace."""

    role_kinds: tuple[str, ...] = ("Role", "ClusterRole")
    needs_namespaces = False

    def default(self, obj: Object) -> None:
        role = obj.setdefault("roleRef", {})
        role["apiGroup"] = role.get("apiGroup") or GROUP
        for subject in obj.get("subjects") or ():
            if subject.get("kind") in ("User", "Group"):
                subject["apiGroup"] = subject.get("apiGroup") or GROUP

    def validate(self, obj: Object) -> list[Cause]:
        role = obj.get("roleRef") or {}
        causes = field.one_of("roleRef.apiGroup", role.get("apiGroup", ""), (GROUP,))
        causes += field.one_of("roleRef.kind", role.get("kind", ""), self.role_kinds, keep_order=True)
        causes += field.validate_required_name("roleRef.name", role.get("name"), names.path_segment)
        for i, subject in enumerate(obj.get("subjects") or ()):
            causes += self._validate_subject(subject, f"subjects[{i}]")
        return causes

    def _validate_subject(self, subject: Object, at: str) -> list[Cause]:
        kind, name, causes = subject.get("kind", ""), subject.get("name", ""), []
        if not name:
            causes.append(field.required(f"{at}.name"))
        if kind == "ServiceAccount":
            causes += field.to_causes(f"{at}.name", name, names.dns_subdomain(name)) if name else []
            if subject.get("apiGroup"):
                causes.append(field.not_supported(f"{at}.apiGroup", subject["apiGroup"], ("",)))
            if self.needs_namespaces and not subject.get("namespace"):
                causes.append(field.required(f"{at}.namespace"))
        elif kind in ("User", "Group"):
            causes += field.one_of(f"{at}.apiGroup", subject.get("apiGroup"), (GROUP,))
        else:
            causes.append(field.not_supported(f"{at}.kind", kind, ("ServiceAccount", "User", "Group"), keep_order=True))
        return causes

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        if obj.get("roleRef") != old.get("roleRef"):
            role = go_structs.format_struct(obj.get("roleRef"), "rbac_v1.RoleRef")
            return [field.invalid("roleRef", role, "cannot change roleRef")]
        return []


class ClusterRoleBindingStrategy(RoleBindingStrategy):
    role_kinds = ("ClusterRole",)
    needs_namespaces = True
