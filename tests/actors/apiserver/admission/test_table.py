"""The table of admission plugins agrees with the resources and the settings that it refers to."""

from typing import get_args, get_type_hints

from kubus.actors.apiserver.admission.table import PLUGINS, select_steps
from kubus.api.config import ApiServerConfig
from kubus.envtest.features import DEFAULT_PLUGINS, OPTIONAL_PLUGINS

STEPS = [step for steps in PLUGINS.values() for step in steps]


def test_every_optional_plugin_can_be_enabled():
    (names,) = get_args(get_type_hints(ApiServerConfig)["enable_admission_plugins"])
    assert {step.plugin for step in STEPS if step.is_optional} == set(get_args(names)) == OPTIONAL_PLUGINS


def test_every_plugin_that_envtest_can_disable_has_a_row_or_its_own_switch():
    dynamic = {f"{phase}Admission{kind}" for phase in ("Mutating", "Validating") for kind in ("Policy", "Webhook")}
    assert DEFAULT_PLUGINS - {step.plugin for step in STEPS} == {"ResourceQuota", *dynamic}


def test_a_wildcard_does_not_match_a_body_of_another_kind():
    def validators(subresource, operation):
        steps = select_steps("pods", subresource, operation, False, OPTIONAL_PLUGINS, frozenset())
        return [step.plugin for step in steps.validating]

    assert validators("status", "UPDATE") == ["PodSecurity", "OwnerReferencesPermissionEnforcement"]
    assert validators("binding", "CREATE") == []
