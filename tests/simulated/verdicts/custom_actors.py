"""The subjects as custom actors, for `kubus chaos` and its simulation."""

from pathlib import Path

from msgspec.structs import replace

from kubus.simulation.setup import default_config

ROLE, ACTOR = "subject", "subject@w1"
CLASSES = {
    "dead": "Missing",
    "denied": "NeverQuiet",
    "crashing": "Crashing",
    "idle": "Idle",
    "never quiet": "NeverQuiet",
    "deployer": "Deployer",
    "finished early": "FinishedEarly",
    "failing handler": "FailingHandler",
    "deadlocked": "Deadlocked",
    "slow": "Slow",
}
# A part of the cause, and a part of the subject's last output.
EXPLANATIONS = {
    "dead": ("be imported", "cannot serve"),
    "denied": ("kubus:subject cannot patch configmaps", "cannot patch"),
    "crashing": ("subject@w1", "a planted crash"),
    "idle": (" no ", "nothing to do"),
    "finished early": ("before the first fault", "serving"),
    "failing handler": ("a planted error", "reconcile failed"),
    "deadlocked": ("and waits at subject_actors.py:", "taking the lock"),
}


def config_of(subject):
    config = default_config(1, 1)
    worker = replace(config.nodes["w1"], actors={ROLE: f"subject_actors:{CLASSES[subject]}"})
    return replace(config, nodes=config.nodes | {"w1": worker}, python_path=[str(Path(__file__).with_name("programs"))])


def binding_of(subject):
    group = "rbac.authorization.k8s.io"
    return {
        "apiVersion": f"{group}/v1",
        "kind": "ClusterRoleBinding",
        "metadata": {"name": ROLE},
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "view" if subject == "denied" else "edit"},
        "subjects": [{"kind": "User", "name": f"kubus:{ROLE}"}],
    }


def assert_explained(subject, verdict):
    if not verdict.passed:
        cause, output = EXPLANATIONS[subject]
        assert cause in " ".join(verdict.reasons) and output in verdict.output, str(verdict)
