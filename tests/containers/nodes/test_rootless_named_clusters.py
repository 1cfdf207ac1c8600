"""An ordinary user runs two named clusters. One has several nodes and pulls from a registry on localhost."""

import json
from pathlib import Path

import pytest

from tests.actors.kubelet.containerd.images.private_registry import program, push_images, serve_images  # noqa: F401
from tests.support.ordinary_user import user_session
from tests.support.polling import eventually

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]


def test_named_clusters_and_local_registry_work_without_root(program: str, tmp_path: Path):  # noqa: F811
    push_images(program, tmp_path, ["local"])
    with user_session() as session, serve_images(session.namespace, program, tmp_path, "127.0.0.1:5000"):
        try:
            session.type("kubus start --name one --nodes 2")
            session.type("kubus start --name two")
            clusters = json.loads(session.type("kubus list -o json"))
            assert [(each["status"], each["runtime"]) for each in clusters] == [("Running", "containerd")] * 2
            session.type("kubectl --context kubus-one run local --restart Never --image localhost:5000/local:1")
            assert session.type("kubectl --context kubus-two get pods -o name") == ""
            session.type("kubus down --purge --yes --name two")
            eventually(lambda: session.type("kubectl logs local") == "local\n", "the Pod has run the image", 60)
        finally:
            session.type("kubus down --purge --yes --name one; kubus down --purge --yes --name two")
        assert session.type("kubectl config get-contexts -o name") == ""
        assert not session.data_dir.with_name("kubus-clusters").exists()
