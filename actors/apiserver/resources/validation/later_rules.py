"""The validation rules that not every supported version has, identified by the fields that their errors name."""

import re

from kubus.api import features
from kubus.api.errors import Cause

# Kind -> (the change that added the rules, a pattern for the start of the field's path)
_LATER_RULES = {
    "HorizontalPodAutoscaler": ("AutoscalerReferenceValidation", r"\S+(scaleTargetRef|describedObject)\.apiVersion$"),
    "StatefulSet": (
        "StatefulSetTemplateValidation",
        r"spec\.(template\.spec(?!\.(restartPolicy|activeDeadlineSeconds)$)|volumeClaimTemplates\[)",
    ),
}


def of_current_version(kind: str, causes: list[Cause]) -> list[Cause]:
    """Return the errors of a built-in kind without those of rules that the cluster's version lacks."""
    change, pattern = _LATER_RULES.get(kind, ("", ""))
    if not change or features.enabled(change):
        return causes
    return [cause for cause in causes if not re.match(pattern, cause.field)]
