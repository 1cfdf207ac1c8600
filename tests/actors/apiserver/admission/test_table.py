"""The table of admission plugins agrees with the resources and the settings that it refers to."""

import pytest

from kubus.actors.apiserver.admission.table import PLUGINS, Phase, select_steps
from kubus.envtest.features import (
    ALWAYS_ADMIT,
    ALWAYS_ENABLED_PLUGINS,
    DEFAULT_PLUGINS,
    MISSING_PLUGINS,
    NODE_RESTRICTION,
    OPTIONAL_PLUGINS,
    select_admission_plugins,
)
from kubus.envtest.flags import StartError, Values
from tests.support.pages import ROOT

STEPS = [step for steps in PLUGINS.values() for step in steps]
# The plugins of kube-apiserver 1.36, in its order. A star marks those that are on by default.
KUBERNETES = """
    AlwaysAdmit NamespaceAutoProvision NamespaceLifecycle* NamespaceExists LimitPodHardAntiAffinityTopology LimitRanger*
    ServiceAccount* NodeRestriction TaintNodesByCondition* AlwaysPullImages ImagePolicyWebhook PodSecurity*
    PodNodeSelector Priority* DefaultTolerationSeconds* PodTolerationRestriction EventRateLimit
    ExtendedResourceToleration DefaultStorageClass* StorageObjectInUseProtection* PodGroupProtection*
    OwnerReferencesPermissionEnforcement PersistentVolumeClaimResize* RuntimeClass* CertificateApproval*
    CertificateSigning* ClusterTrustBundleAttest* CertificateSubjectRestriction* DefaultIngressClass*
    DenyServiceExternalIPs PodTopologyLabels* PodGroupWorkloadExists* NodeDeclaredFeatureValidator* JobValidation*
    PodResizeValidator* MutatingAdmissionPolicy* MutatingAdmissionWebhook* ValidatingAdmissionPolicy*
    ValidatingAdmissionWebhook* ResourceQuota* AlwaysDeny
"""
IS_DEFAULT = {name.removesuffix("*"): name.endswith("*") for name in KUBERNETES.split()}


def test_every_plugin_of_kubernetes_is_accounted_for():
    on, off = [*DEFAULT_PLUGINS, *ALWAYS_ENABLED_PLUGINS], [*OPTIONAL_PLUGINS, NODE_RESTRICTION, ALWAYS_ADMIT]
    assert sorted([*on, *off, *MISSING_PLUGINS]) == sorted(IS_DEFAULT)
    assert {name for name in (*on, *off) if IS_DEFAULT[name]} == set(on)
    assert {step.plugin for step in STEPS} >= ALWAYS_ENABLED_PLUGINS


@pytest.mark.parametrize("phase", [Phase.MUTATE, Phase.VALIDATE])
def test_steps_are_in_the_order_of_kubernetes(phase):
    names = [step.plugin for step in PLUGINS[phase] if step.plugin in IS_DEFAULT]
    assert names == sorted(names, key=list(IS_DEFAULT).index)


@pytest.mark.parametrize("name", sorted(MISSING_PLUGINS))
def test_missing_plugin_is_refused_and_listed(name):
    with pytest.raises(StartError, match=f"does not have {name}"):
        select_admission_plugins(Values({"enable-admission-plugins": [name]}))
    assert select_admission_plugins(Values({"disable-admission-plugins": [name]}))[0] == []
    assert f"`{name}`" in (ROOT / "docs/reference/admission.md").read_text()


def test_every_optional_plugin_can_be_enabled():
    in_table = {step.plugin for step in STEPS if step.is_optional}
    assert in_table | {"NamespaceAutoProvision"} == OPTIONAL_PLUGINS
    page = (ROOT / "docs/reference/admission.md").read_text()
    assert [name for name in sorted(OPTIONAL_PLUGINS) if f"\n| `{name}` |" not in page] == []


def test_every_plugin_that_envtest_can_disable_has_a_row_or_its_own_switch():
    dynamic = {f"{phase}Admission{kind}" for phase in ("Mutating", "Validating") for kind in ("Policy", "Webhook")}
    assert DEFAULT_PLUGINS - {step.plugin for step in STEPS} == {"ResourceQuota", *dynamic}


def test_a_wildcard_does_not_match_a_body_of_another_kind():
    def validators(subresource, operation):
        steps = select_steps("pods", subresource, operation, False, OPTIONAL_PLUGINS, frozenset())
        return [step.plugin for step in steps.validating]

    assert validators("status", "UPDATE") == ["NamespaceExists", "PodSecurity", "OwnerReferencesPermissionEnforcement"]
    assert validators("binding", "CREATE") == []
