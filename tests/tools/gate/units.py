"""The units of the release gate. A long test that is not named here belongs to `e2e`.

A unit is a subject, and one run of pytest where possible, so that its workers overlap the waits of its clusters.
"""

import json
from dataclasses import replace
from functools import partial
from pathlib import Path

from tests.tools.gate.unit import TEST_LIMIT_MINUTES, Seeds, Unit, unnamed_files

FINDINGS = Path("tests/tools/gate/findings.json")  # the seeds with which the search has seen a unit fail

E2E, FAULTS, OPERATORS = "containers/e2e", "containers/faults", "processes/operators"
DIFFERENTIAL, LIBRARIES = "judges/differential", "judges/libraries/long_libraries.py"
STORE, UPGRADE = f"{FAULTS}/long_buggy_store.py", "compatibility/long_rolling_upgrade.py"
PROVIDER, RUNS_ONCE = f"{E2E}/long_provider.py", f"{FAULTS}/test_no_container_runs_twice.py"
SIMULATION, SYSTEMD = "kubus/simulation/long_seeds.py", "containers/machines/long_systemd.py"
CONTROL_PLANE_EXAMPLE = "processes/python/test_control_plane_example.py"
PYTEST = f"python -m pytest --timeout {60 * TEST_LIMIT_MINUTES}"
PARALLEL = "--numprocesses auto --dist loadfile --no-loadscope-reorder"

on_current = partial(Unit, has_current_programs=True)
seed = partial(Seeds, "KUBUS_TEST_SEED")


def each(template: str, words: str) -> str:
    return " ".join(template.format(word) for word in words.split()) + " "


def with_readme(environment: str) -> list[str]:
    """Return the commands that run the tests of `tox`, and then the README, in a tox environment."""
    run, readme = (
        f"python -m tox run -e {environment} -- -ra {PARALLEL}",
        each(f"tests/{E2E}/test_{{}}.py", "readme tour"),
    )
    return [f"{run} --tier fast,smoke", f"{run} --tier full {readme}"]


def booted(name: str, minutes: float, classes: str, *preparations: str) -> Unit:
    """Each class of tests gets a new emulated machine."""
    boots = [f".ci/machine boot sid -k {each}" for each in classes.split()]
    return Unit(name, minutes, each(SYSTEMD + "::{}", classes), [*preparations, *boots])


REQUIRED = [
    # In one process, from seeds
    Unit("components", 4, "simulated actors/controller_manager", workers=3, splits_files=True),
    Unit(
        "simulation",
        7,
        each(SIMULATION + "::test_{}", "seeds_pass liveness_seeds_pass some_membership_seeds_pass")
        + each("kubus/simulation/test_{}.py", "liveness membership recovery"),
        seeds=[Seeds("KUBUS_SIM_SEEDS", 0, 50)],
    ),
    # Clusters
    on_current(
        "e2e", 25, f"{CONTROL_PLANE_EXAMPLE} {E2E}/long_data_safety.py::*[private-*", takes_the_rest=True, workers=5
    ),
    Unit(
        "nodes",
        9,
        f"containers/nodes {FAULTS} {E2E}/long_virtual_disks.py",
        workers=5,
        first=f"{FAULTS}/test_disk_faults.py",
    ),
    on_current(
        "endurance",
        4,
        f"containers/soak {RUNS_ONCE}",
        seeds=[seed(1)],
        allowed_skips=[f"{RUNS_ONCE}::*frozen*"],  # that test needs cgroup v1
        workers=3,
        splits_files=True,
    ),
    on_current("provider", 16, f"{PROVIDER} {E2E}/test_provider_files.py", workers=3, splits_files=True),
    # Earlier releases
    on_current("compatibility", 7, "compatibility", workers=4, splits_files=True),
    Unit("upgrade", 3, UPGRADE, workers=2, splits_files=True),
    # The verdicts of the testing features, with planted bugs
    Unit(
        "buggy-store",
        14,
        each(STORE + "::test_verdicts[{}]", "functions-raise-pods commands-return-service"),
        seeds=[seed(0)],
        workers=2,
        splits_files=True,
    ),
    # The first seed with which all members of etcd lose power at once
    Unit("databases", 4, f"{FAULTS}/long_examples.py", seeds=[seed(3)], workers=4, splits_files=True),
    Unit("operators", 8, f"{OPERATORS}/long_planted_bugs.py", is_timing_dependent=True, workers=4, splits_files=True),
    # Outside judges
    Unit(
        "apps",
        3,
        "judges/apps",
        # No package index has these programs.
        allowed_skips=[f"judges/apps/long_test_tools.py::*{tool}*" for tool in ("skaffold", "kuttl", "chainsaw")],
        workers=2,
    ),
    Unit("api", 4, f"{DIFFERENTIAL}/api/long_api.py", seeds=[seed(877700)]),
    Unit("libraries", 3, f"{LIBRARIES}::*[1.37]", seeds=[seed(479753)]),
    Unit(
        "life-cycles",
        3,
        each(DIFFERENTIAL + "/{}", "scenarios/long_scenarios.py::test_generated* node/long_node.py::test_pods_agree"),
        seeds=[Seeds("KUBUS_SCENARIO_SEEDS", 8820000, 100), Seeds("KUBUS_NODE_SEEDS", 145686920, 30)],
        workers=2,
    ),
    # The newest Python and libraries
    Unit("python-newest", 6, commands=with_readme("newest")),
]

ON_DOCKER = f"KUBUS_TEST_RUNTIME=docker {PYTEST}"
# These depend on the machine's cgroup version, and on huge pages.
MACHINE_SKIPS = [
    "actors/kubelet/containerd/test_driver_real.py::test_hidden_cgroup_hierarchy_has_no_leftovers",
    "actors/kubelet/pods/test_resize_real.py",
    "actors/kubelet/volumes/test_volumes.py::*huge*",
]
ROTATING = [
    # Further seeds, and tests of the tests
    Unit(
        "simulation-more", 53, f"{SIMULATION} kubus/simulation/long_actors.py", seeds=[Seeds("KUBUS_SIM_SEEDS", 0, 50)]
    ),
    Unit("changing-masters", 11, each(FAULTS + "/long_{}.py", "changing_masters absent_workers")),
    Unit("restore-under-workers", 2, f"{FAULTS}/long_restore_under_workers.py"),
    Unit("membership", 14, f"{SIMULATION}::test_all_membership_seeds_pass", seeds=[Seeds("KUBUS_SIM_SEEDS", 0, 50)]),
    on_current(
        "planted-checks", 20, "tools/gate/long_planted_bugs.py containers/soak/long_soak.py::test_each_measure*"
    ),
    # Clusters
    Unit(
        "stock-conformance",
        5,
        commands=[f"{PYTEST} {PARALLEL} --tier fast,smoke,full tests/judges/conformance"],
        variables={"KUBUS_TEST_STOCK": "1"},
    ),
    on_current(
        "recovery",
        15,
        each(E2E + "/long_{}.py", "diagnosis recovery recovery_of_runtimes data_safety"),
        workers=3,
    ),
    Unit(
        "administration",
        4,
        f"{FAULTS}/long_concurrent_commands.py "
        + each(E2E + "/long_{}.py", "following_advice following_advice_on_machines newest_version"),
        seeds=[Seeds("KUBUS_ADMIN_SEED", 1)],
        workers=2,
    ),
    Unit(
        "actor-faults",
        8,
        f"{CONTROL_PLANE_EXAMPLE}::test_they_pass_for*",
        is_timing_dependent=True,
        workers=2,
        splits_files=True,
    ),
    Unit("fault-pairs", 11, each(FAULTS + "/long_{}.py", "fault_pairs starvation")),
    on_current("manual", 36, f"{E2E}/long_cluster_kinds.py"),
    on_current(
        "provider-more",
        28,
        each(E2E + "/long_provider_{}.py", "config platforms")
        + each(PROVIDER + "::test_{}*", "three_control commands the_control_plane a_cluster_survives up_and_purge"),
        seeds=[seed(1)],
        workers=2,
        splits_files=True,
    ),
    # The verdicts of the testing features
    Unit("buggy-store-more", 30, STORE, seeds=[seed(0)], workers=2, splits_files=True),
    Unit("web-servers", 38, f"{FAULTS}/long_web_servers.py"),
    Unit("postgresql", 15, each("containers/postgresql/long_{}.py", "postgresql partition")),
    Unit("operators-more", 45, OPERATORS + " " + each("processes/python/long_{}.py", "cronjob scripts"), workers=2),
    # Outside judges
    Unit("api-schemas", 3, f"{DIFFERENTIAL}/api/long_schemas.py", seeds=[seed(178726)]),
    Unit("libraries-more", 26, LIBRARIES, seeds=[seed(479753)]),
    Unit("written-cases", 16, DIFFERENTIAL),
    on_current("streams", 5, f"{DIFFERENTIAL}/node/long_streams.py"),
    Unit("go-operator", 7, "processes/envtest/long_go.py"),
    Unit("generated-files", 7, commands=["python -m tests.tools.apigen --check"]),
    # Platforms
    Unit("lower-bounds", 5, commands=with_readme("lowest")),
    Unit(
        "system-programs",
        23,
        commands=[
            f"{PYTEST} -m real tests/actors/kubelet tests/actors/proxy "
            + each(f"tests/{E2E}/test_{{}}.py", "readme rootless docker inside_container image_cache registries_page"),
            f"{PYTEST} tests/{E2E}/long_rootless.py 'tests/{RUNS_ONCE}::test_200_faults[containerd]'",
            f"{ON_DOCKER} tests/{E2E}/long_docker.py",
            f"{ON_DOCKER} -m real tests/judges/conformance",
        ],
        allowed_skips=MACHINE_SKIPS,
    ),
    Unit("installers", 3, "processes/e2e/long_installers.py"),
    Unit(
        "debian",
        30,
        commands=[f".ci/machine {mode} {suite}" for suite in ("bookworm", "trixie") for mode in ("chroot", "tests")],
    ),
    Unit("arm", 15, f"{E2E}/long_arm.py"),
    booted("systemd", 33, "TestService TestRootless TestDocker"),
    booted("systemd-private", 44, "TestPrivateNode TestPrivateRootlessNode TestNfs TestPrivateNfs"),
    booted(
        "systemd-provider",
        15,
        "TestProvider",
        "export KUBUS_MACHINE_NODE_IMAGE=$SCRATCH/node.tar",
        "python -m tests.tools.export_node_image $KUBUS_MACHINE_NODE_IMAGE",
    ),
]

DECLARED = [*REQUIRED, *(replace(unit, is_required=False) for unit in ROTATING)]


def load_findings() -> dict[str, list[int]]:
    return json.loads(FINDINGS.read_text()) if FINDINGS.exists() else {}


def all_units() -> dict[str, Unit]:
    """Return the units of the checkout in the working directory, by name."""
    rest = " ".join(unnamed_files(Path("tests"), DECLARED))
    by_name = {
        unit.name: replace(unit, tests=f"{unit.tests} {rest}") if unit.takes_the_rest else unit for unit in DECLARED
    }
    assert len(by_name) == len(DECLARED), "two units have the same name"
    found = (by_name[name].with_seed(first) for name, firsts in load_findings().items() for first in firsts)
    return by_name | {unit.name: replace(unit, is_required=True) for unit in found}
