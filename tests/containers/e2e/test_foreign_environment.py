"""Commands in an environment whose programs are not on the PATH."""

import pytest

from tests.support.advice import commands_in
from tests.support.cluster import Cluster
from tests.support.real_tier import need_real
from tests.support.terminal import Terminal

pytestmark = pytest.mark.real

CONFIG = """
apiserver: {bind: 0.0.0.0, port: 0}
nodes:
  m1: {roles: [state, apiserver]}
"""


def test_the_advice_for_kubectl_and_a_replaced_package(tmp_path):
    need_real()
    cluster = Cluster(real=True)  # for its network namespace
    run = Terminal(cluster, tmp_path).type
    (tmp_path / "config.yaml").write_text(CONFIG)
    run("mkdir bin; ln -s $(command -v kubus) bin; export KUBECONFIG=/dev/null")
    try:
        assert "does not exist" in run("! PATH=$PWD/bin kubus kubectl get namespaces 2>&1")
        output = run("PATH=$PWD/bin kubus up --detach --config config.yaml")
        kubectl = f"PATH=$PWD/bin {commands_in(output)[-1]}"
        run("ln -s /bin/false bin/kubectl")  # the extra's takes precedence
        assert run(f"{kubectl} -n default get service kubernetes -o name --selector ''") == "service/kubernetes\n"
        assert run(f"{kubectl} get namespace absent || echo $?") == "1\n"

        (cluster.data_dir / "release.json").write_text('{"version": "0.9.0", "oldest_reader": "0.1.0"}')
        warning = run("kubus status 2>&1 >/dev/null")
        assert "the cluster runs Kubus 0.9.0" in warning
        run(" && ".join(commands_in(warning)))
        assert run("kubus status 2>&1 >/dev/null") == ""
    finally:
        cluster.purge()
        cluster.forget()
