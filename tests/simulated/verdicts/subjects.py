"""The subjects that every testing feature must tell apart. Each feature has a test file in this directory."""

import pytest

SUBJECTS = ("dead", "denied", "crashing", "idle", "never quiet")
each_subject = pytest.mark.parametrize("subject", SUBJECTS)


def assert_verdict(subject, verdict):
    """Only the correct subject passes. Its verdict has evidence, and every other one has a cause."""
    assert verdict.passed == (subject == "never quiet") == (verdict.exit_status == 0), str(verdict)
    assert verdict.evidence.work if verdict.passed else verdict.reasons
