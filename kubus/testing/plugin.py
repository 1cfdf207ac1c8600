"""The pytest plugin: `pytest --kubus`, and `def test_app(kubus_cluster): kubus_cluster.apply("app.yaml")`.

Each pytest process has one cluster. With `--kubus`, it starts before the conftest files are imported. Otherwise, it
starts with the first test that uses a fixture. The rest of Kubus is not imported until then.

Every pytest in the environment loads the plugin, so it uses only what pytest 7.4 and pluggy 1.0 have. Such a
pytest evaluates the annotations of fixtures, so those with a type that is imported later are quoted.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

from kubus.testing import options
from kubus.testing.ignored_results import IgnoredResults
from kubus.testing.reporting import Reporter
from kubus.testing.resets import ClusterManager, uses_cluster

if TYPE_CHECKING:
    from kubus.testing.cluster import Cluster

SUITE_PLUGIN, CLUSTERS_PLUGIN = "kubus-suite", "kubus-clusters"
FLAGS = {
    "--kubus": "Start a temporary cluster before the suite is imported, and direct kubectl and all clients to it.",
    "--kubus-hide-kubeconfigs": "Let the tests find the cluster in place of your kubeconfigs. "
    "Default: if you have another cluster.",
    "--kubus-no-hide-kubeconfigs": "Redirect only the environment variables, and leave your kubeconfigs visible.",
    "--kubus-keep": "With --kubus, keep the cluster if a test has failed.",
}


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("kubus", "Kubernetes clusters by Kubus")
    for flag, text in FLAGS.items():
        group.addoption(flag, action="store_true", default=False, help=text)
    group.addoption(
        "--kubus-artifacts",
        metavar="DIRECTORY",
        help="With --kubus, save the cluster's logs and objects below this directory when a test fails.",
    )
    group.addoption(
        "--kubus-nodes",
        choices=options.NODE_TYPES,
        help="Node type: real runs containers, simulated does not, auto follows the config, and docker runs real "
        "nodes as Docker containers.",
    )
    group.addoption(
        "--kubus-config",
        metavar="FILE",
        help="Cluster config: a file, or a built-in name. Default: one control-plane node and one worker.",
    )
    group.addoption(
        "--kubus-kubernetes-version",
        metavar="VERSIONS",
        help="Kubernetes versions, separated by commas, or all. Each test that uses a cluster runs on each version.",
    )
    parser.addini("kubus_kubernetes_version", "Default for --kubus-kubernetes-version.", type="string", default="")
    parser.addini("kubus_nodes", "Default for --kubus-nodes: auto, real, simulated or docker.", default="auto")
    parser.addini("kubus_config", "Default for --kubus-config.", type="string", default="")
    parser.addini("kubus", "Default for --kubus.", type="bool", default=False)


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    if options.redirects_suite(early_config):
        from kubus.testing.redirected_suite import RedirectedSuite

        early_config.pluginmanager.register(RedirectedSuite(early_config), SUITE_PLUGIN)


def pytest_configure(config: pytest.Config) -> None:
    options.kubernetes_versions(config)  # reports an unsupported version once, instead of for each test
    suite = config.pluginmanager.get_plugin(SUITE_PLUGIN)
    if suite is None and options.redirects_suite(config):
        raise pytest.UsageError("--kubus must act before conftest.py is imported; load the plugin with `-p kubus`")
    if suite is None and (options.option(config, "kubus_keep") or options.option(config, "kubus_artifacts")):
        raise pytest.UsageError("--kubus-keep and --kubus-artifacts require --kubus")
    clusters = ClusterManager(config, suite)
    config.pluginmanager.register(clusters, CLUSTERS_PLUGIN)
    config.pluginmanager.register(Reporter(config, clusters, suite), "kubus-reporter")
    config.pluginmanager.register(IgnoredResults(), "kubus-ignored-results")


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Repeat a test for each version. The session scope makes pytest group the tests, so one cluster runs at a time."""
    if uses_cluster(metafunc) and len(versions := options.kubernetes_versions(metafunc.config)) > 1:
        metafunc.parametrize("_kubus_clusters", versions, indirect=True, scope="session")


@pytest.fixture(scope="session")
def _kubus_clusters(request: pytest.FixtureRequest) -> Iterator[ClusterManager]:
    if problem := options.explain_broken_installation("kubus.testing.cluster"):
        pytest.fail(problem, pytrace=False)
    clusters = request.config.pluginmanager.get_plugin(CLUSTERS_PLUGIN)
    assert isinstance(clusters, ClusterManager)
    first_version = next(iter(options.kubernetes_versions(request.config)), None)
    clusters.begin_session(getattr(request, "param", first_version))
    yield clusters
    clusters.stop_cluster()


@pytest.fixture(scope="session")
def kubus_session_cluster(_kubus_clusters: ClusterManager) -> "Cluster":  # noqa: UP037
    """Provide the cluster to fixtures with a wider scope. What they install survives the reset of `kubus_cluster`."""
    return _kubus_clusters.get_shared_cluster()


@pytest.fixture
def kubus_cluster(_kubus_clusters: ClusterManager) -> "Cluster":  # noqa: UP037
    """Provide a Kubernetes cluster without any objects from other tests that use this fixture."""
    return _kubus_clusters.get_clean_cluster()
