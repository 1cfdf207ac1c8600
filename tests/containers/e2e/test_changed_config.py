"""A config with changed nodes is rejected if it would lose data, and the error's advice works."""

from collections.abc import Iterator

import pytest

from kubus.cluster import exits
from tests.containers.e2e.sleeping_pod import POD, sleepers
from tests.support import traces
from tests.support.cluster import REAL_CONFIG, SIMULATED_CONFIG, Cluster
from tests.support.pages import examples, session
from tests.support.real_tier import need_real
from tests.support.terminal import Terminal
from tests.support.transcripts import follow

pytestmark = [pytest.mark.long, pytest.mark.processes, pytest.mark.timeout(240)]


def made(real: bool) -> Iterator[Cluster]:
    cluster = Cluster(real=real)
    try:
        cluster.up()
        yield cluster
    finally:
        cluster.purge()
        left = traces.of_cluster(cluster.data_dir, cluster.namespace)
        cluster.forget()
        assert left == []


@pytest.fixture
def simulated() -> Iterator[Cluster]:
    yield from made(real=False)


@pytest.fixture
def real() -> Iterator[Cluster]:
    need_real()
    yield from made(real=True)


def refusal(cluster: Cluster, config: str) -> str:
    cluster.config.write_text(config)
    return cluster.kubus("up", "--config", str(cluster.config), "--detach", status=exits.BAD_CONFIG).stderr


def test_the_guide_changes_a_setting_and_keeps_the_objects(simulated: Cluster, tmp_path):
    config, commands = examples("clusters.md", "Change a setting")
    (tmp_path / "cluster.yaml").write_text(config)
    terminal = Terminal(simulated, tmp_path)
    use_setting, _ = session(commands)[-1]
    assert "not in the valid range" in terminal.type(f"! {use_setting} 2>&1")
    simulated.kubectl("create", "configmap", "kept")
    follow(terminal, "clusters.md", "Change a setting")
    assert simulated.kubectl("get", "configmap/kept", "-o", "name") == "configmap/kept\n"


def test_a_start_names_only_the_workers_that_it_leaves_out(simulated: Cluster):
    def warnings_of_restart(*flags: str) -> list[str]:
        simulated.kubus("down")
        done = simulated.kubus("up", "--config", str(simulated.config), "--detach", *flags)
        return [line for line in (done.stdout + done.stderr).splitlines() if "leaves out workers" in line]

    simulated.kubus("node", "add", "kept")
    assert warnings_of_restart("--nodes=10") == []
    (warning,) = warnings_of_restart()
    assert "had: w1-3, w1-4, w1-5, w1-6, w1-7, and 2 more. " in warning
    assert simulated.actor("kubelet@kept")["health"] == "serving"


def test_renamed_control_plane_node_keeps_its_objects(simulated: Cluster, tmp_path):
    simulated.kubectl("create", "configmap", "kept")
    simulated.kubus("down")
    message = refusal(simulated, SIMULATED_CONFIG.replace("m1:", "m0:"))
    assert "state@m1, which is not in this config. The cluster would start empty" in message
    file = str(tmp_path / "file")
    assert f"`kubus snapshot save FILE --data-dir {simulated.data_dir}`" in message
    simulated.kubus("snapshot", "save", file)
    simulated.kubus("snapshot", "restore", file, "--config", str(simulated.config))
    simulated.up()
    assert simulated.actor("state@m0")["health"] == "serving"
    assert simulated.kubectl("get", "configmap", "kept", "-o", "name") == "configmap/kept\n"


def test_existing_services_keep_their_network(simulated: Cluster):
    simulated.kubus("down")
    message = refusal(simulated, SIMULATED_CONFIG + "network: {service_cidr: 10.97.0.0/16}\n")
    assert "network.service_cidr is 10.96.0.0/16 in this cluster" in message


@pytest.mark.real
def test_containers_of_a_removed_node_are_stopped(real: Cluster):
    real.apply(POD)
    real.kubectl("wait", "--for=condition=Ready", "pod/stays", "--timeout=60s")
    real.kubus("down")
    message = refusal(real, REAL_CONFIG.replace("w1:", "w2:"))
    assert "w1 is not in this config, but its containers run here" in message
    assert len(sleepers(real.data_dir)) == 1
    assert "kubectl delete node w1" in real.kubus("down", "--purge", "--yes", "--only", "w1").stdout
    assert sleepers(real.data_dir) == []
    assert not (real.data_dir / "nodes" / "w1").exists()
    real.up()
    real.kubectl("delete", "node", "w1")
    assert real.get("nodes")["items"][0]["metadata"]["name"] == "w2"
