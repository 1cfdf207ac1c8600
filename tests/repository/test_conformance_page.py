"""The commands with which the conformance page runs the official suite."""

import re

import yaml

from tests.support.pages import ROOT, examples


def test_the_nightly_job_runs_the_documented_commands():
    """The job needs sudo and may lack containerd. Nothing else may differ, and no step may hide a failure."""
    (documented,) = examples("results.md", "Run the suite yourself")
    job = yaml.safe_load((ROOT / ".github/workflows/nightly.yml").read_text())["jobs"]["conformance"]
    assert not any("continue-on-error" in part for part in (job, *job["steps"]))
    script = "\n".join(step["run"] for step in job["steps"] if "run" in step and "if" not in step)
    script = re.sub(r'\\\n *|sudo env "PATH=\$PATH" |--install-missing ', "", script)
    assert [line for line in script.splitlines() if line and not line.startswith("pip ")] == documented.splitlines()
