"""Applies a typical manifest of each kind with kubectl, and checks that a second apply changes nothing."""

from pathlib import Path

import pytest
import yaml

from tests.actors.apiserver.resources.documents import DOCUMENTS
from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.processes, pytest.mark.timeout(180)]

# What would refuse or change others' objects, and what goes by itself.
IN_THE_WAY = {"ValidatingWebhookConfiguration", "MutatingWebhookConfiguration", "APIService", "Event"}


@pytest.fixture(scope="module")
def manifest(tmp_path_factory: pytest.TempPathFactory) -> str:
    path: Path = tmp_path_factory.mktemp("manifests") / "all.yaml"
    path.write_text(yaml.safe_dump_all(obj for obj in DOCUMENTS if obj["kind"] not in IN_THE_WAY))
    return str(path)


@pytest.mark.parametrize("how", [("--server-side", "--force-conflicts"), ()], ids=["server-side", "client-side"])
def test_second_apply_changes_nothing(simulated_cluster: Cluster, manifest: str, how: tuple[str, ...]):
    for _ in range(2):
        simulated_cluster.kubectl("apply", *how, "-f", manifest)
    eventually(lambda: not simulated_cluster.kubectl("diff", *how, "-f", manifest), "no controller writes in between")
