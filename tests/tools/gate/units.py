"""The units of the release gate. A file `long_*.py` that is not named here is a required unit of its own."""

import json
from dataclasses import replace
from functools import partial
from itertools import product
from pathlib import Path

from tests import releases
from tests.tools.gate.unit import EMULATED_LIMIT_MINUTES, Seeds, Unit, implicit_units

FINDINGS = Path("tests/tools/gate/findings.json")  # the seeds with which the search has seen a unit fail

rotating = partial(Unit, is_required=False)
on_current = partial(Unit, has_current_programs=True)
rotating_on_current = partial(on_current, is_required=False)
emulated = partial(Unit, is_required=False, limit_minutes=EMULATED_LIMIT_MINUTES)


def each(template: str, words: str) -> str:
    return " ".join(template.format(word) for word in words.split())


def booted(name: str, test_class: str, *, is_required: bool = False, prefix: str = "") -> Unit:
    tests, command = (
        f"containers/machines/long_systemd.py::{test_class}",
        f"{prefix}.ci/machine boot sid -k {test_class}",
    )
    return emulated(name, 30, tests, is_required=is_required, command=command)


COMPONENTS = [
    Unit(
        "raft",
        3,
        each("simulated/faults/test_{}.py", "raft raft_crashing raft_damage state"),
        workers=2,
        splits_files=True,
    ),
    Unit("controllers", 2, "actors/controller_manager", workers=2, splits_files=True),
    Unit("verdicts", 6, "simulated/faults simulated/verdicts", workers=3, splits_files=True),
    rotating("operators", 8, "processes/operators processes/operators/long_servers.py", workers=3, splits_files=True),
    rotating("operators-first-run", 9, "processes/operators/long_first_run.py"),
    *(
        Unit(
            f"buggy-store-{way}",
            10,
            f"containers/faults/long_buggy_store.py::test_verdicts[{way}]",
            is_required=way in ("functions-raise-pods", "commands-return-service"),
            seeds=Seeds("KUBUS_TEST_SEED", 0),
        )
        for way in map("-".join, product(("functions", "commands"), ("raise", "return"), ("pods", "service")))
    ),
    rotating("buggy-store-subtle", 6, "containers/faults/long_buggy_store.py::test_subtle_bugs"),
    rotating("starvation", 3, "containers/faults/long_starvation.py"),
]

ADMINISTRATION = "containers/faults/long_concurrent_commands.py"
ADMIN_SEED = Seeds("KUBUS_ADMIN_SEED", 1)
DATABASE_SEED = Seeds("KUBUS_TEST_SEED", 3)  # the first with which all members of etcd lose power at once
RUNS_ONCE, FAULT_SEED = "containers/faults/test_no_container_runs_twice.py", Seeds("KUBUS_TEST_SEED", 1)
CLUSTERS = [
    *(
        Unit(
            f"upgrade-{version}",
            3,
            f"compatibility/long_rolling_upgrade.py::*[{version}]",
            is_required=version in ("0.1.0", releases.LATEST),
        )
        for version in releases.COMMITS
    ),
    *(
        on_current(f"previous-{subject}", 10, f"compatibility/long_previous_release.py::*[{subject}]")
        for subject in ("faults", "client", "manual-a", "manual-b", "commands", "more-commands", "configs")
    ),
    on_current("earlier-data", 3, "compatibility/test_earlier_data.py", workers=4, splits_files=True),
    on_current("e2e", 9, "containers/e2e processes/e2e", workers=4),
    rotating_on_current(
        "recovery", 4, each("containers/e2e/long_{}.py", "diagnosis recovery recovery_of_runtimes"), workers=3
    ),
    Unit(
        "stock-conformance",
        10,
        "judges/conformance",
        repeats="--tier fast,smoke,full",
        variables={"KUBUS_TEST_STOCK": "1"},
        workers=4,
    ),
    Unit("real-nodes", 9, "containers/nodes", workers=4),
    Unit("node-pressure", 3, "containers/nodes/test_node_pressure.py"),
    Unit("node-pools", 9, each("containers/nodes/test_pool_{}.py", "hook losses sizes")),
    Unit("faults", 6, "containers/faults", workers=4),
    on_current("shims", 2, RUNS_ONCE, allowed_skips=[f"{RUNS_ONCE}::*frozen*"]),  # that test needs cgroup v1
    on_current("shims-containerd", 2, f"{RUNS_ONCE}::test_200_faults[containerd]", seeds=FAULT_SEED),
    on_current("shims-docker", 4, f"{RUNS_ONCE}::test_200_faults[docker]", seeds=FAULT_SEED),
    rotating("shims-system", 2, f"{RUNS_ONCE}::test_200_faults[containerd]", seeds=FAULT_SEED),
    Unit("disks", 7, "containers/faults/test_disk_faults.py containers/e2e/long_virtual_disks.py", workers=2),
    Unit("actor-faults", 6, "processes/python/test_control_plane_example.py", workers=2, splits_files=True),
    rotating(
        "actor-faults-repeated",
        12,
        "processes/python/test_control_plane_example.py::test_they_pass_for*",
        is_timing_dependent=True,
        workers=2,
        splits_files=True,
    ),
    on_current("soak", 5, "containers/soak/long_soak.py", seeds=Seeds("KUBUS_TEST_SEED", 1)),
    rotating_on_current("soak-planted", 3, "containers/soak/long_soak.py::test_each_measure*"),
    rotating("fault-pairs", 9, "containers/faults/long_fault_pairs.py"),
    Unit("databases-flawed", 4, "containers/faults/long_examples.py::test_flawed", seeds=DATABASE_SEED),
    Unit("databases-safe", 4, "containers/faults/long_examples.py::test_safe", seeds=DATABASE_SEED),
    rotating("database-members", 2, "containers/faults/long_examples.py::test_change_of_members"),
    *(
        rotating(f"web-servers-{number}", 10, f"containers/faults/long_web_servers.py::*[{number}-*")
        for number in range(5)
    ),
    rotating("administration", 5, ADMINISTRATION, seeds=ADMIN_SEED, workers=2, splits_files=True),
    rotating(
        "advice", 10, "containers/e2e/long_following_advice.py containers/e2e/long_following_advice_on_machines.py"
    ),
    rotating("newest-kubernetes", 3, "containers/e2e/long_newest_version.py"),
    rotating_on_current("python-kubectl-agreement", 3, "processes/python/long_kubectl_agreement.py"),
    rotating("cronjob", 3, "processes/python/long_cronjob.py"),
    rotating("scripts", 3, "processes/python/long_scripts.py"),
    rotating("postgresql", 11, "containers/postgresql/long_postgresql.py"),
    rotating("postgresql-partition", 5, "containers/postgresql/long_partition.py"),
    Unit(
        "apps",
        7,
        each("judges/apps/long_{}.py", "coredns helm kind_action opentelemetry opentofu prometheus tilt traefik"),
    ),
]

PROVIDER, ON_DOCKER = "containers/e2e/long_provider.py", {"KUBUS_TEST_RUNTIME": "docker"}
SYSTEM_TOURS = each("containers/e2e/test_{}.py", "readme rootless docker inside_container")
IMAGE_CACHE = "actors/kubelet/containerd/images/test_cache_real.py " + each(
    "containers/e2e/test_{}.py", "image_cache registries_page"
)
NODE_IMAGE = "python -m tests.tools.export_node_image $SCRATCH/node.tar; KUBUS_MACHINE_NODE_IMAGE=$SCRATCH/node.tar "
# These depend on the machine's cgroup version, and on huge pages.
MACHINE_SKIPS = [
    "actors/kubelet/containerd/test_driver_real.py::test_hidden_cgroup_hierarchy_has_no_leftovers",
    "actors/kubelet/pods/test_resize_real.py",
    "actors/kubelet/volumes/test_volumes.py::*huge*",
]
WHOLE_TIER_LIMIT_MINUTES = 40  # for a new environment, in which pip may compile orjson, and all that `tox` runs
PLATFORMS = [
    on_current("docker", 4, "containers/e2e/long_docker.py"),
    on_current("stop-pods", 5, "containers/e2e/test_stop_pods.py"),
    on_current("rootless", 5, "containers/e2e/long_rootless.py"),
    on_current("image-cache", 5, "containers/e2e/long_image_cache.py"),
    Unit("system-image-cache", 2, IMAGE_CACHE, repeats="-m real"),
    *(
        on_current(
            f"data-{nodes}",
            6,
            f"containers/e2e/long_data_safety.py::*[{nodes}-*",
            nodes == "private",
            workers=2,
            splits_files=True,
        )
        for nodes in ("shared", "private", "rootless", "docker")
    ),
    *(
        rotating_on_current(f"{name}-{kind}", minutes, f"containers/e2e/long_cluster_kinds.py::{tests}[{kind}]")
        for name, minutes, tests in (
            ("manual", 5, "*"),
            ("examples", 3, "test_example*"),
            ("web-guide", 3, "test_dropped_requests"),
            ("chaos-guide", 7, "test_chaos_guide"),
        )
        for kind in ("native", "rootless", "docker")
    ),
    on_current("provider", 9, PROVIDER, workers=2, splits_files=True),
    on_current(
        "provider-data",
        8,
        each(PROVIDER + "::test_{}*", "a_default a_snapshot a_nodes_files a_removed"),
        workers=2,
        splits_files=True,
    ),
    on_current(
        "provider-upgrade",
        9,
        each(PROVIDER + "::test_{}*", "an_upgrade files_that_an_earlier_release"),
        workers=2,
        splits_files=True,
    ),
    on_current("provider-config", 9, "containers/e2e/long_provider_config.py", workers=2, splits_files=True),
    on_current("provider-config-killed", 9, "containers/e2e/long_provider_config.py::*despite_kills"),
    on_current("provider-files", 9, "containers/e2e/test_provider_files.py", workers=2, splits_files=True),
    rotating_on_current("provider-commands", 6, each(PROVIDER + "::test_{}*", "three_control commands")),
    rotating_on_current("provider-actor-faults", 4, f"{PROVIDER}::test_the_control_plane_example*"),
    rotating_on_current("provider-platforms", 6, "containers/e2e/long_provider_platforms.py"),
    rotating_on_current(
        "provider-images",
        7,
        f"containers/e2e/long_provider_platforms.py::test_built* {PROVIDER}::test_a_cluster_survives*",
    ),
    rotating_on_current("provider-killed", 4, f"{PROVIDER}::test_up_and_purge*", seeds=Seeds("KUBUS_TEST_SEED", 1)),
    rotating("system-docker", 5, "containers/e2e/long_docker.py", repeats="--tier long", variables=ON_DOCKER),
    rotating("system-docker-conformance", 12, "judges/conformance", repeats="-m real", variables=ON_DOCKER),
    rotating("system-rootless", 5, "containers/e2e/long_rootless.py", repeats="--tier long"),
    rotating("system-tours", 8, SYSTEM_TOURS, repeats="-m real"),
    rotating("system-kubelet", 10, "actors/kubelet", repeats="-m real", allowed_skips=MACHINE_SKIPS),
    rotating("system-proxy", 6, "actors/proxy", repeats="-m real"),
    *(
        Unit(
            f"python-{name}",
            12,
            ".",
            repeats=f"--tier {tiers} --numprocesses auto --dist loadfile --no-loadscope-reorder",
            tox_environment=environment,
            limit_minutes=WHOLE_TIER_LIMIT_MINUTES,
        )
        for name, environment, tiers in (
            ("3.11-lowest", "lowest", "fast,smoke"),
            ("3.12", "py312", "fast"),
            ("3.13", "py313", "fast"),
            ("3.14", "py314", "fast"),
            ("3.15-newest", "newest", "fast,smoke"),
        )
    ),
    *(
        Unit(
            f"readme-{environment}",
            4,
            "containers/e2e/test_readme.py containers/e2e/test_tour.py",
            repeats="--tier full --numprocesses 2 --dist loadfile",
            tox_environment=environment,
        )
        for environment in ("lowest", "newest")
    ),
    Unit("guest", 4, "repository/long_guest.py"),
    rotating("installers", 10, "processes/e2e/long_installers.py"),
    rotating("debian-12", 4, command=".ci/machine chroot bookworm"),
    rotating("debian-13", 4, command=".ci/machine chroot trixie"),
    rotating("debian-12-tests", 10, command=".ci/machine tests bookworm"),
    rotating("debian-13-tests", 10, command=".ci/machine tests trixie"),
    emulated("arm", 30, "containers/e2e/long_arm.py"),
    booted("systemd", "TestService", is_required=True),
    booted("systemd-rootless", "TestRootless"),
    booted("systemd-private", "TestPrivateNode"),
    booted("systemd-private-rootless", "TestPrivateRootlessNode"),
    booted("systemd-nfs", "TestNfs"),
    booted("systemd-private-nfs", "TestPrivateNfs"),
    booted("systemd-docker", "TestDocker"),
    booted("systemd-provider", "TestProvider", prefix=NODE_IMAGE),
]

SEEDS, ACTORS = "kubus/simulation/long_seeds.py", "kubus/simulation/long_actors.py"
OPERATORS = "processes/operators/long_planted_bugs.py"
OPERATOR_GROUPS = {
    "a": "generated_secret two_certificates config_rollout recreated_database stale_scale_down duplicate_backup",
    "b": "terminating_pod skipped_scale_step lost_password ignored_conflict throttled_create failed_cleanup",
}
sim_seeds = partial(Seeds, "KUBUS_SIM_SEEDS", 0)
SIMULATIONS = [
    Unit("simulation", 7, f"{SEEDS}::test_seeds_pass", seeds=sim_seeds(50)),
    Unit("liveness", 8, f"{SEEDS}::test_liveness_seeds_pass kubus/simulation/test_liveness.py"),
    rotating("determinism", 6, f"{SEEDS}::test_each_seed_gives*", seeds=sim_seeds(50)),
    rotating("fixed-actors", 8, f"{ACTORS}::test_the_fixed_actor_passes", seeds=sim_seeds(10)),
    rotating("planted-components", 14, SEEDS),
    rotating("planted-actors", 6, ACTORS),
    Unit("planted-operators", 8, OPERATORS, workers=3, splits_files=True),
    *(
        Unit(
            f"fixed-operators-{group}",
            9,
            each(OPERATORS + "::test_fixed[{}]", names),
            is_required=group == "a",
            is_timing_dependent=True,
            workers=3,
            splits_files=True,
        )
        for group, names in OPERATOR_GROUPS.items()
    ),
    *(
        rotating(f"planted-traits-{group}", 8, each("processes/operators/long_traits.py::test_bug_is_found[{}]", names))
        for group, names in OPERATOR_GROUPS.items()
    ),
    rotating("workloads", 7, "processes/operators/long_workloads.py"),
    rotating("workloads-kubernetes", 9, "processes/operators/long_workloads.py::test_kubernetes_controller"),
    rotating("planted-gate", 8, "tools/gate/long_planted_bugs.py"),
]

API, SCENARIOS = "judges/differential/api/long_{}.py", "judges/differential/scenarios/long_{}.py"
GENERATED = SCENARIOS.format("scenarios") + "::test_generated_scenarios_agree"
PODS = "judges/differential/node/long_node.py::test_pods_agree"
LIBRARIES = "judges/libraries/long_libraries.py"
seed = partial(Seeds, "KUBUS_TEST_SEED")
COMPARISONS = [
    Unit("api", 9, API.format("api"), seeds=seed(877700)),
    rotating("api-schemas", 9, API.format("schemas"), seeds=seed(178726)),
    rotating("api-gates", 12, API.format("gates")),
    rotating("api-documents", 7, each(API, "cel_costs initial_objects metrics openapi verdicts versions")),
    rotating("api-sequences", 6, API.format("sequences")),
    rotating("reference-programs", 9, each("judges/differential/long_{}.py", "aggregation discovery envtest profiles")),
    Unit("scenarios", 2, GENERATED, seeds=Seeds("KUBUS_SCENARIO_SEEDS", 8820000, 100)),
    rotating("scenarios-written", 10, each(SCENARIOS, "scenarios controller_gates deletion_watches denied_writes")),
    Unit("pods", 5, PODS, seeds=Seeds("KUBUS_NODE_SEEDS", 145686920, 30)),
    rotating("reference-kubelet", 3, "judges/differential/node/long_node.py"),
    rotating("reference-streams", 6, "judges/differential/node/long_streams.py", has_current_programs=True),
    *(
        Unit(f"libraries-{version}", 9, f"{LIBRARIES}::*[{version}]", version == "1.37", seed(479753))
        for version in ("1.35", "1.36", "1.37", "1.38")
    ),
    rotating("libraries-mismatch", 12, f"{LIBRARIES}::test_the_libraries_of_another_version_disagree"),
    rotating("go-operator", 10, "processes/envtest/long_go.py"),
    rotating("generated-files", 12, command="python -m tests.tools.apigen --check"),
]

DECLARED = [*COMPONENTS, *CLUSTERS, *PLATFORMS, *SIMULATIONS, *COMPARISONS]


def load_findings() -> dict[str, list[int]]:
    return json.loads(FINDINGS.read_text()) if FINDINGS.exists() else {}


def all_units() -> dict[str, Unit]:
    """Return the units of the checkout in the working directory, by name."""
    units = [*DECLARED, *implicit_units(Path(), DECLARED)]
    by_name = {unit.name: unit for unit in units}
    assert len(by_name) == len(units), "two units have the same name"
    found = (by_name[name].with_seed(first) for name, firsts in load_findings().items() for first in firsts)
    return by_name | {unit.name: replace(unit, is_required=True) for unit in found}
