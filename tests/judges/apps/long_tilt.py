"""The Tiltfile of docs/guides/develop.md deploys an application, updates it live, and redeploys it."""

from functools import partial
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.terminal import Terminal

pytestmark = pytest.mark.long


def test_tilt_redeploys_after_an_edit(cluster: Cluster, prefix: Path, tmp_path: Path) -> None:
    (tiltfile,) = examples("develop.md", "Use Tilt")
    (tmp_path / "Tiltfile").write_text(tiltfile)
    (tmp_path / "site").mkdir()
    (tmp_path / "site" / "Dockerfile").write_text(examples("develop.md", "Build")[0])
    (tmp_path / "site" / "index.html").write_text("first")
    terminal = Terminal(cluster, tmp_path)
    terminal.type("kubectl create deployment site --image site --dry-run=client -o yaml > slow.yaml")
    patch = "spec: {template: {spec: {terminationGracePeriodSeconds: 1}}}"  # a terminating Pod keeps its image
    terminal.type(f"kubectl patch --local -f slow.yaml -p '{patch}' -o yaml > site.yaml")
    terminal.type(f"export HOME={tmp_path} PATH=$PATH:{prefix / 'bin'} TILT_DISABLE_ANALYTICS=1")

    def serves(page: str) -> bool:
        assert cluster.run("curl", "-sm3", "http://localhost:8000", status=None).stdout.strip() == page, output()[
            -2000:
        ]
        return True

    with terminal.following("tilt up --stream") as output:
        eventually(lambda: serves("first"), "Tilt has deployed the application", 120)
        pod = cluster.kubectl("get", "pods", "-l", "app=site", "-o", "name")
        (tmp_path / "site" / "index.html").write_text("live")
        eventually(partial(serves, "live"), "Tilt has copied the file", 30)
        assert cluster.kubectl("get", "pods", "-l", "app=site", "-o", "name") == pod
        for page in ("second", "third", "fourth", "fifth"):
            with (tmp_path / "site" / "Dockerfile").open("a") as dockerfile:
                dockerfile.write(f"\nCOPY <<END /www/index.html\n{page}\nEND\n")
            eventually(partial(serves, page), "Tilt has deployed the edit", 120)
            eventually(lambda: len(cluster.get("pods", "-l", "app=site")["items"]) == 1, "the old Pod is gone", 60)
    assert len({line.split()[1] for line in terminal.type("kubus image list | grep /site:").splitlines()}) == 3
    terminal.type("tilt down")
    assert "site" not in cluster.kubectl("get", "deployments")
