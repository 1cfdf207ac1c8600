"""The tests that would be in the tier `full`, but run in the gate to keep CI short.

Each key is a selector with a file (see unit.py). Its value is how many of the first matching tests stay in CI.
Every command, every actor and every data format must keep a test in CI.
"""


def whole_files(directory: str, names: str) -> dict[str, int]:
    return {f"{directory}/test_{name}.py": 0 for name in names.split()}


# Further procedures with commands that other tests of CI run.
PROCEDURES = {
    **whole_files("e2e", "changed_config damage disaster_recovery machines machines_page_containers moved_data_dir"),
    **whole_files("e2e", "sandbox_check start_manifests state_inventory"),
    "e2e/test_backup_page.py::test_backup_and_restore_on_one_machine": 0,
    "e2e/test_fork.py::test_a_copy_with_containers_outlives_the_original": 0,
    "e2e/test_snapshot.py::test_a_snapshot_by_etcdctl_holds_the_objects_and_no_keys": 0,
    "e2e/test_snapshot.py::test_snapshot_of_one_member_restores_several": 0,
    "e2e/test_explore.py::test_a_correct_operator_passes_in_pytest": 0,
    "chaos/test_concurrent_commands.py": 0,
    "operators/test_guide.py::test_ordinary_tests_pass_despite_the_bug": 0,
    "operators/test_installed.py::test_the_command_gets_the_pods_arguments*": 0,
    "postgresql/test_postgresql.py": 0,
}

# The tour and the guides on further kinds of cluster.
TOURS = {
    **whole_files("e2e", "guide_output host_access images_page inside_container named_clusters node_networks"),
    **whole_files("e2e", "node_pools node_settings registries_page simulation_page tutorial typed_examples"),
    "e2e/test_rootless.py": 0,
    "repository/test_macos_types.py": 0,
    "e2e/test_imitated_macos.py::test_the_pytest_plugin_explores_an_operator": 0,
    "clients/test_kopf.py": 0,
    **whole_files("envtest", "lifecycle watch_order"),
    **whole_files("python", "extending_guide foreign_project image_pulls"),
}

# Behaviour of Kubernetes that CI tests in its component, repeated on a whole cluster.
CONFORMANCE = {
    **whole_files("conformance", "sig_apps_jobs sig_network_names sig_node_containers sig_node_environment"),
    **whole_files("conformance", "sig_node_pods sig_node_probes sig_storage_files"),
    "actors/kubelet/eviction/test_eviction_real.py": 0,
    "actors/kubelet/images/test_private_images_real.py": 0,
    "actors/kubelet/pods/config/test_static_real.py": 0,
    "actors/kubelet/pods/kuberuntime/test_endings_real.py": 0,
    "actors/kubelet/stats/test_usage_real.py": 0,
    **whole_files("conformance/control_plane", "cron_jobs daemon_sets garbage jobs lives objects scheduling"),
    **whole_files("conformance/control_plane", "services workloads"),
    **whole_files("e2e", "admission aggregation attach_and_copy custom_resources dns etcdctl kubectl_apply"),
    **whole_files("e2e", "kubectl_nodes kubectl_objects kubectl_views manifests network_policies overload"),
    **whole_files("e2e", "auth bad_input python_client server_side_apply streams"),
}

MOVED = {
    **PROCEDURES,
    **TOURS,
    **CONFORMANCE,
    # Further seeds
    "actors/kubelet/node/test_node_kubelet.py::test_pods_converge_after_repeated_kubelet_kills": 3,
    "actors/state/etcd/test_same_as_etcd.py::test_random_requests_have_equal_answers": 0,
    "chaos/test_kubelet_failpoints.py::test_kubelet_crash_leaves_no_work_unfinished": 1,
    "kubus/cluster/backup/test_state_inventory.py::test_save_purge_and_restore_give_back_everything_or_name_it": 2,
    "large/test_requests.py::test_large_objects_do_not_block_the_api_server": 1,
    "actors/state/mvcc/test_history.py::test_acknowledged_writes_are_never_lost_or_reordered": 0,
    "control_plane/test_failover.py::test_the_api_is_unavailable_for_at_most_a_second": 1,
    "actors/apiserver/http/client/test_misbehaving_servers.py::test_randomly_misbehaving_servers*": 1,
    "differential/api/test_api.py::test_verdicts_and_results_agree": 0,
    "differential/api/test_api.py::test_schemas_values_and_expressions_agree": 0,
    "differential/scenarios/test_scenarios.py::test_generated_scenarios_agree": 0,
    "kubus/cluster/test_wrong_values.py": 0,
    "kubus/simulation/test_seeds.py::test_a_seed_gives_the_same_trace_in_two_processes": 0,
    "sim/test_chaos.py::test_the_same_seed_gives_the_same_faults_at_the_same_moments": 0,
    "sim/test_chaos.py::test_injected_bug_is_found_by_faults_of_its_actor_and_reduced_to_one": 0,
    "sim/test_raft_crashing.py": 0,
    "actors/controller_manager/test_convergence.py": 0,
    "kubus/simulation/test_seeds.py::test_the_invariants_hold": 0,
    **whole_files("fuzz", "objects patches"),
    # Large inputs
    "actors/kubelet/node/test_many_nodes.py": 0,
    "actors/apiserver/customresources/test_many.py": 0,
    "actors/state/group/test_group.py::test_a_member_that_was_away_for_long_is_given_a_snapshot": 0,
    "actors/state/test_state_actor.py::test_an_answer_too_large_for_the_bus_is_refused_and_pages_are_served": 0,
    "control_plane/test_scale.py": 0,
    "kubus/dashboard/test_long_tables.py": 0,
    "python/test_time.py::test_a_day_of_an_hourly_cron_job_has_all_its_jobs_on_time": 0,
    "actors/kubelet/streaming/test_commands_real.py::test_unread_command_blocks_without_using_resources": 0,
    # Tests of the gate's own tools
    "differential/scenarios/test_scenarios.py::test_planted_difference_is_found_and_shrunk_to_its_cause": 0,
    "gate/test_gate.py": 2,
    "repository/test_tiers.py::test_the_spare_worker_runs_only_fast_tests": 0,
    # Further configs, kinds and faults
    **whole_files("chaos", "chaos_command database ha networks_of_nodes node_faults power_loss"),
    "actors/state/group/test_group.py": 4,
    "repository/test_wheel.py::test_a_zip_archive_builds_the_installed_wheel": 0,
    "python/test_wait.py::test_a_deployment_that_cannot_start_fails_with_its_last_output": 0,
    "actors/state/group/test_repaired_log.py": 1,
    "envtest/test_contract.py": 1,
    "kubus/dashboard/test_diagram.py": 0,
    "verdicts/test_simulation.py::test_an_actor_is_judged_even_if_it_is_not_selected": 0,
    "actors/kubelet/containerd/images/test_transfer_real.py::*[native*": 1,
    "e2e/test_policy_table.py::test_reachability_matches_the_model": 8,
    "e2e/test_policy_table.py::test_egress_to_dns_and_the_api_server_needs_a_rule": 0,
    "fuzz/test_openapi.py::test_every_response_matches_its_schema": 1,
    "large/test_controllers.py::test_large_objects_do_not_block_controllers": 2,
    "large/test_controllers.py::test_large_template_with_many_replicas_does_not_block_controllers": 1,
    "sim/test_planted_faults.py::test_a_planted_fault_is_caught": 2,
    "verdicts/test_chaos.py": 2,
    "verdicts/test_wait.py": 2,
    # The fast tier runs these on a datastore in the same process.
    **whole_files("actors/apiserver/verbs", "api_reads api_subresources"),
    # Another test opens the data directory of each format.
    "e2e/test_earlier_data.py::test_a_stopped_data_directory_is_saved_with_its_volumes_before_its_first_start": 1,
    "python/test_confined_actors.py::test_an_earlier_data_directory_keeps_root_until_the_config_sets_a_user": 0,
    # Further snapshots of format 3
    "e2e/test_earlier_data.py::test_a_pod_finds_its_volume_and_its_secret[469f5f8d-full.snapshot]": 0,
    "e2e/test_earlier_data.py::test_a_pod_finds_its_volume_and_its_secret[e21d5a05-full.snapshot]": 0,
}
