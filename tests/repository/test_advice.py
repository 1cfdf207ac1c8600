"""Every message that recommends a command is listed here, with the test that follows its advice.

A key is `FILE:FUNCTION`, with FILE relative to actors/ or kubus/. If this test fails for a message that you added,
write a test that provokes the message and follows the advice; `tests.support.advice.commands_in` extracts the commands.
"""

import pytest

from tests.support.advice import advising_functions
from tests.support.pages import ROOT

# `tox run -e long` runs these two files.
ONE_MACHINE = "containers/e2e/long_following_advice.py"
MACHINES = "containers/e2e/long_following_advice_on_machines.py"

FOLLOWED = {
    "containers/e2e/test_machines_page.py::test_a_worker_is_removed_and_a_lost_one_replaced": [
        "cluster/nodes/rejection.py:describe_rejection"
    ],
    "containers/e2e/test_run_kind.py::test_a_cluster_that_the_suite_leaves_is_named": [
        "harness/cluster_usage.py:_list_created_clusters"
    ],
    "containers/faults/test_web_service.py::test_dropped_requests_are_explained_and_the_advice_ends_them": [
        *("chaos/web/advice.py:_add_budget", "chaos/web/advice.py:commands")
    ],
    "containers/nodes/test_node_lifecycle.py::test_an_upgraded_node_keeps_its_volumes_when_it_is_recreated": [
        "cli/debugging/shell.py:_command_inside_node"
    ],
    "processes/python/test_client.py::test_a_cluster_without_its_recorded_config_starts_again_with_its_data": [
        "cluster/up/records.py:running_config",
    ],
    "processes/e2e/test_certificates.py::"
    "test_a_stopped_cluster_with_an_expired_ca_issues_a_kubeconfig_after_a_renewal": [
        "cluster/keys/pki.py:_issue_with_new_key",
        "cli/keys/certs.py:_renew_certificates",
    ],
    "processes/e2e/test_actor_commands.py::test_a_stopped_scheduler_binds_nothing_until_it_is_started": [
        "cli/lifecycle/actor.py:change"
    ],
    "containers/e2e/test_foreign_environment.py::test_the_advice_for_kubectl_and_a_replaced_package": [
        "cli/program/kubectl.py:command",
        "cli/shared_options.py:_warn_if_package_was_replaced",
        "cluster/up/report.py:ready",
    ],
    "containers/e2e/test_stop_pods.py::test_with_containerd": [
        "cli/lifecycle/down.py:_stop_cluster_and_pods",
        "cli/lifecycle/down_pods.py:report_running",
        "kubelet/node/pod_stop.py:stop_pods",
    ],
    "containers/e2e/test_run.py::test_a_failure_is_explained_saved_and_kept": ["cli/lifecycle/run.py:_run_suite"],
    "containers/e2e/test_run.py::test_a_failed_removal_names_the_command_that_finishes_it": ["harness/suite.py:_purge"],
    "containers/e2e/test_run.py::test_no_client_reaches_the_user_s_own_cluster": [
        "testing/options.py:BROKEN_INSTALLATION"
    ],
    "containers/e2e/test_own_cluster.py::test_a_program_whose_plugins_may_have_read_a_variable_is_refused": [
        "testing/redirected_suite.py:_refuse_named_kubeconfigs"
    ],
    "containers/e2e/test_own_cluster.py::test_the_fixture_runs_once_the_remote_context_is_unset": [
        "cluster/redirection/redirection.py:_explain_refusal"
    ],
    "processes/e2e/test_tracing.py::test_the_guide": [
        "cli/debugging/trace.py:_switch",
        "tracing/collector.py:OFF_MESSAGE",
        "tracing/reader.py:find_trace",
    ],
    "kubus/kind/test_commands.py::test_a_missing_program_is_installed_without_starting_another_cluster": [
        "cli/program/kind_lifecycle.py:_start"
    ],
    "kubus/kind/test_commands.py::test_up_recognizes_the_configs_of_kind_and_k3d": [
        "cluster/up/plan.py:_describe_foreign_config"
    ],
    "kubus/cluster/test_purge_command.py::test_a_purge_that_is_killed_at_any_step_can_be_repeated": [
        "runtime/supervisor/datadir.py:check_not_being_purged"
    ],
    "containers/e2e/test_fork.py::test_a_simulated_copy_is_independent_of_the_original": [
        "cluster/fork/forking.py:_check_name_is_free"
    ],
    "containers/e2e/test_fork.py::test_a_killed_fork_stops_its_copy_and_can_be_run_again": [
        "cluster/fork/marker.py:abandoned_message"
    ],
    "containers/nodes/test_node_pressure.py::test_a_built_image_outlives_disk_pressure_until_the_user_removes_it": [
        "kubelet/eviction/garbage_collection.py:kept_images_message"
    ],
    "containers/e2e/test_image_cache.py::test_an_image_is_downloaded_once": [
        "cli/nodes/image_cache.py:_print_usage",
        "cli/nodes/image_cache.py:describe_kept_cache",
    ],
    "actors/kubelet/containerd/images/test_cache_store.py::test_commands_refuse_bad_input_and_delete_only_entries": [
        "containerd/image_cache/store.py:limit_bytes"
    ],
    "containers/e2e/test_image_prune.py::test_prune_frees_old_builds_and_keeps_what_is_needed": [
        "cli/nodes/image_prune.py:_parse_repository"
    ],
    f"{ONE_MACHINE}::test_the_only_log_is_truncated": ["state/wal/damage.py:__init__", "state/actor.py:_open_data_dir"],
    f"{ONE_MACHINE}::test_a_stray_file_is_moved_away": ["state/snapshots/snapshot.py:list_snapshot_indexes"],
    "containers/e2e/long_docker.py::test_a_purge_needs_the_daemon_and_a_node_keeps_its_daemon": [
        "kubelet/docker/daemon.py:prepare_node"
    ],
    "containers/e2e/long_docker.py::test_containerd_is_used_instead_of_an_unsupported_daemon": [
        "kubelet/docker/daemon.py:CONTAINERD_ADVICE"
    ],
    "containers/e2e/long_provider.py::test_a_default_cluster_serves_the_host_and_survives_restarts": [
        "cli/provider/invocation.py:__init__",
        "cluster/provider/resources.py:create_container",
    ],
    "containers/e2e/long_provider_config.py::"
    "test_an_earlier_cluster_gains_a_port_a_mount_and_a_version_despite_kills": [
        "cluster/provider/lifecycle.py:_begin_change",
        "cluster/provider/reconfiguration.py:_check_nodes",
        "cluster/provider/record.py:UNFINISHED_CHANGE",
    ],
    "containers/e2e/long_cluster_kinds.py::test_refusals_name_alternatives_that_work": [
        "chaos/planning/plan.py:NO_ELIGIBLE_NODES_MESSAGE",
        "cli/lifecycle/service.py:install",
        "cli/nodes/node.py:add",
        "cli/provider/refusals.py:REFUSALS",
    ],
    "containers/e2e/long_provider.py::test_refusals_name_a_command_that_works": [
        "chaos/observing/probe.py:create_probe",
        "cluster/provider/layout.py:unsupported_settings",
        "cluster/provider/lifecycle.py:_check_can_start",
        "cluster/provider/lifecycle.py:_check_not_being_purged",
        "cluster/provider/resources.py:require_running",
        "cluster/provider/sockets.py:STOPPED",
        "cluster/provider/sockets.py:SILENT",
    ],
    "containers/e2e/long_provider.py::test_a_snapshot_restores_the_volumes_and_images_of_all_containers": [
        "cli/provider/snapshot.py:restore",
        "cluster/provider/restoration.py:_check_is_stopped",
    ],
    "containers/e2e/test_provider_files.py::test_a_path_without_a_mount_fails_a_copy_and_is_reached_as_advised": [
        "cluster/provider/shared_files.py:start"
    ],
    "containers/e2e/long_provider.py::test_a_cluster_survives_the_loss_of_its_image": [
        "cluster/provider/lifecycle.py:LOST_IMAGE_ADVICE"
    ],
    "containers/e2e/long_provider.py::test_a_removed_node_keeps_its_data_for_a_new_node_with_its_name": [
        "cli/provider/routes.py:remove_node"
    ],
    "containers/e2e/long_provider.py::test_an_upgrade_keeps_all_files_although_it_is_killed_at_every_step": [
        "cluster/provider/record.py:_upgrade",
        "cluster/provider/record.py:describe_release_mismatch",
    ],
    "containers/e2e/long_provider.py::test_an_exported_image_starts_a_cluster_without_a_build": [
        "cluster/provider/node_image.py:_check_prebuilt"
    ],
    f"{ONE_MACHINE}::test_a_damaged_data_directory_is_restored_from_a_copy": [
        "state/wal/damage.py:RESTORE_ADVICE",
        "cluster/named_clusters.py:describe_not_running",
    ],
    f"{ONE_MACHINE}::test_a_second_start_points_to_the_running_cluster": ["cluster/up/bringup.py:_lock_data_dir"],
    f"{ONE_MACHINE}::test_encryption_is_enabled_before_a_rotation": [
        "cli/keys/encryption.py:rotate_key",
        "cluster/keys/key_checks.py:_check_encryption_at_rest",
    ],
    f"{ONE_MACHINE}::test_the_nodes_are_listed_after_a_wrong_name": ["cli/nodes/node.py:remove"],
    f"{ONE_MACHINE}::test_a_cluster_is_stopped_before_a_restore": [
        "cluster/backup/snapshot_restore.py:plan_restore",
        "cli/lifecycle/snapshot.py:_print_restore_summary",
        "cli/keys/certs.py:_read_expiries",
        "cli/keys/kubeconfig.py:command",
    ],
    f"{ONE_MACHINE}::test_time_is_advanced_on_a_simulated_cluster_instead_of_a_real_one": [
        "cluster/time_advance/service.py:advance"
    ],
    f"{ONE_MACHINE}::test_an_old_token_key_is_rotated": [
        "cluster/machine/findings.py:key_warnings",
        "cluster/keys/key_checks.py:_check_token_key",
    ],
    f"{ONE_MACHINE}::test_the_merged_context_is_selected": ["cluster/keys/user_kubeconfig.py:merge_context"],
    f"{ONE_MACHINE}::test_a_copy_starts_once_the_original_is_moved_away": [
        "cluster/machine/relocation.py:_reject_copied_data_dir"
    ],
    f"{ONE_MACHINE}::test_a_snapshot_replaces_a_state_directory_that_is_gone": [
        "cluster/up/changes.py:_check_datastore_files_not_lost"
    ],
    f"{ONE_MACHINE}::test_a_new_cluster_takes_another_service_network": ["cluster/up/changes.py:NEW_CLUSTER_ADVICE"],
    f"{ONE_MACHINE}::test_a_member_is_rebuilt_from_the_others": ["state/wal/damage.py:member_repair_message"],
    f"{ONE_MACHINE}::test_a_member_that_lost_its_directory_is_removed_and_added": [
        "state/errors.py:member_lost_data_error",
        "cluster/control_plane/datastore_health.py:evaluate_health",
    ],
    f"{ONE_MACHINE}::test_a_reset_that_is_not_needed_is_refused": [
        "cli/nodes/member_reset.py:command",
        "cluster/control_plane/reset.py:check_quorum_is_lost",
    ],
    f"{ONE_MACHINE}::test_lost_quorum_is_restored_by_a_reset": [
        "cli/lifecycle/status.py:NO_QUORUM_ADVICE",
        "cli/nodes/member_reset.py:_print_next_steps",
        "cluster/backup/snapshot_writer.py:_stream_state",
    ],
    f"{ONE_MACHINE}::test_a_config_without_the_lost_members_starts_after_a_reset": [
        "state/actor.py:_check_configured_members"
    ],
    f"{MACHINES}::test_machines_without_a_bundle_and_without_join_become_members": [
        "cluster/up/bringup.py:install_bundle",
        "cluster/up/other_machines.py:_is_voting_member",
    ],
    f"{MACHINES}::test_a_member_that_lost_its_data_is_removed_and_added": [
        "cluster/up/other_machines.py:check_not_already_voter"
    ],
    f"{MACHINES}::test_the_first_member_does_not_start_an_empty_cluster_after_losing_its_data": [
        "cluster/control_plane/founders.py:_check_initial_members_kept_data"
    ],
    f"{MACHINES}::test_node_commands_refer_to_the_commands_for_control_plane_nodes": [
        "cluster/nodes/machines.py:with_remote_worker",
        "cli/nodes/control_plane.py:_check_name_is_free",
        "cluster/control_plane/roster_store.py:exclusion_message",
    ],
    "containers/faults/long_changing_masters.py::test_any_master_can_be_lost_after_each_change": [
        "cluster/control_plane/growth.py:with_new_master"
    ],
    "containers/faults/test_changing_masters.py::"
    "test_the_guide_grows_and_replaces_the_control_plane_under_a_running_worker": [
        "cluster/control_plane/growth.py:check_removal"
    ],
    "containers/faults/long_absent_workers.py::test_the_address_of_a_later_worker_is_taken_until_it_is_removed": [
        "cluster/nodes/machines.py:check_address_is_free"
    ],
    "containers/faults/long_absent_workers.py::test_a_restored_copy_gets_a_worker_only_by_the_advised_commands": [
        "cluster/control_plane/roster_follower.py:_describe_refusal"
    ],
    f"{MACHINES}::test_a_late_initial_member_joins_instead": ["state/group/bootstrap.py:_cluster_id_mismatch_message"],
    "containers/e2e/test_disaster_recovery.py::test_the_cluster_is_reset_to_the_survivor_and_grows_again": [
        "state/group/group.py:cluster_reset_message"
    ],
    "kubus/cluster/test_reset.py::test_a_reset_that_is_killed_at_any_file_operation_can_be_run_again": [
        "cluster/up/after_reset.py:handle_outdated_data"
    ],
    "containers/e2e/test_changed_config.py::test_renamed_control_plane_node_keeps_its_objects": [
        "cluster/up/changes.py:_check_state_actors_kept"
    ],
    "containers/e2e/test_changed_config.py::test_containers_of_a_removed_node_are_stopped": [
        "cluster/up/changes.py:_check_no_orphaned_nodes",
        "cli/lifecycle/down.py:_purge_node",
        "cli/lifecycle/down.py:command",
    ],
    "containers/e2e/long_rootless.py::test_containers_do_not_run_twice_after_rootlesskit_was_killed": [
        "cluster/up/supervise.py:_maintain_rootless_network"
    ],
    "containers/e2e/long_recovery_of_runtimes.py::test_processes": [
        "cli/lifecycle/status.py:_exit_if_rootlesskit_has_exited",
        "cluster/rootless/health.py:RESTART_ADVICE",
    ],
    "containers/e2e/long_rootless.py::test_a_simulated_cluster_is_replaced_by_a_rootless_one": [
        "cluster/machine/runtime_choice.py:KEEPS_SIMULATED_NODES_MESSAGE"
    ],
    "processes/operators/long_first_run.py::test_the_advice_works_when_pasted": ["explore/advice.py:_format_block"],
    "processes/e2e/test_members.py::test_a_stopped_actor_is_added_after_it_is_started": ["cli/nodes/member.py:add"],
    "processes/e2e/test_members.py::test_one_member_grows_to_three_in_the_same_cluster": [
        "cluster/control_plane/founders.py:with_initial_members"
    ],
    "containers/faults/test_workload.py::test_commands_work_where_functions_are_refused": [
        "chaos/programs/run.py:_check_reachable"
    ],
    "containers/e2e/test_storage_page.py::test_a_pod_without_its_data_waits_until_the_user_accepts_the_loss": [
        "api/objects/local_volumes.py:recovery_instructions"
    ],
    "containers/e2e/test_backup_page.py::test_backup_and_restore_on_one_machine": [
        "cli/snapshot_contents.py:print_contents",
        "cli/lifecycle/down.py:confirm_deletion",
    ],
    "actors/state/snapshots/test_archive.py::test_killed_restore_does_not_start_and_can_be_repeated": [
        "cluster/up/bringup.py:_prepare_startup"
    ],
}

# These mention a command without proposing it as a remedy, or propose one that only displays something.
NO_REMEDY = [
    "cli/debugging/logs.py:_pointing_to_kubectl",
    "cli/kubectl_context.py:choose_data_dir",
    "cli/parameter_types.py:convert",
    "cli/root.py:resolve_command",
    "controller_manager/ingress/controller.py:_port_conflict_warnings",
    "cluster/machine/node_choice.py:with_remedies",
    "api/shared_keys.py:FILE_HEADER",
    "cluster/backup/schedule.py:next_snapshot_path",
    "chaos/programs/run_lock.py:_lock",
    "cli/admin_lock.py:_acquire_lease",
    "cli/debugging/problems.py:command",
    "cli/nodes/control_plane.py:check_removal",
    "cli/keys/certs.py:_renew_kubelet_certificate",
    "cli/keys/encryption.py:_reencrypt_objects",
    "cli/lifecycle/list.py:command",
    "cli/lifecycle/snapshot.py:_print_save_summary",
    "cli/lifecycle/snapshot.py:trigger",
    "cli/lifecycle/up.py:enter_node_namespaces_and_cgroup",
    "cli/nodes/member.py:_run_with_bus_client",
    "cli/nodes/node.py:_warn_about_local_volumes",
    "cluster/keys/key_checks.py:_check_certificates",
    "cluster/machine/service.py:UNIT_TEMPLATE",
    "cluster/nodes/removal.py:wait_until_removed",
    "cluster/time_advance/stepper.py:_request_from_all",
    "cluster/up/bringup.py:_check_ipv6",
    "cluster/up/other_machines.py:wait_until_voting_members",
    "cluster/up/pool_readiness.py:wait_for_minimum_pool_sizes",
    "images/image_commands.py:remove_images",
    "images/prune_command.py:prune_images",
]

# No test follows these after provoking them. Do not add to this list.
NOT_FOLLOWED = [
    # They change the host: packages, privileges or systemd.
    "cluster/backup/snapshot_restore.py:_check_snapshot_fits_machine",
    "cluster/machine/doctor.py:evaluate_machine",
    "cluster/machine/install.py:format_missing_prerequisites",
    "cluster/machine/kubectl.py:INSTALL_ADVICE",
    "cluster/machine/relocation.py:_clean_up_old_path",
    "cluster/machine/service.py:_require_systemd",
    "cluster/machine/service.py:install",
    # They need an external etcd, or a key file that the user wrote.
    "api/shared_keys.py:_parse_encryption_file",
    "cluster/backup/snapshot_writer.py:write_state",
    "cli/keys/encryption.py:_run_with_admin_lock",
    "cli/keys/encryption.py:_defragment_members",
    "cluster/keys/encryption.py:_next_key_time",
    # They follow an interruption or a timeout.
    "chaos/observing/steady_state.py:delete_namespace",
    "cli/keys/encryption.py:enable_encryption",
    "cli/nodes/node.py:_create_local_node",
    "cluster/up/detach.py:run_detached",
    "cluster/up/other_machines.py:join_datastore",
    # They need real nodes or further workers.
    "cluster/node_network/addressing.py:_keep_existing_network_namespaces",
    "cluster/nodes/machines.py:register_worker",
    "cluster/nodes/local_nodes.py:_validate_new_node",
    "cluster/nodes/local_nodes.py:remove",
    "cluster/up/bringup.py:_without_dns_role_if_no_bus_key",
    "controller_manager/volumes/persistent_volume/controller.py:_remove_host_path",
    "node/images/pull_errors.py:classify_pull_error",
    "images/bases.py:_pull_image",
    "images/image_commands.py:find_containerd_nodes",
    # Tests run the same command after a similar message.
    "cli/lifecycle/status.py:_print_notes",
    "cli/debugging/logs.py:_print_from_machines",
    "cluster/client/machines.py:locate",
    "cluster/client/causes.py:_describe",
    "cluster/client/connection.py:_with_cause",
    "cli/keys/kubeconfig.py:_without_user_added_entries",
    "cli/nodes/bundle.py:introduce",
    "cluster/purge/purge.py:_check_is_stopped",
    "cluster/up/report.py:failed",
]


def test_every_message_with_advice_is_listed():
    listed = [*NO_REMEDY, *NOT_FOLLOWED, *(each for functions in FOLLOWED.values() for each in functions)]
    assert sorted(advising_functions()) == sorted(listed)


@pytest.mark.parametrize("test", FOLLOWED)
def test_the_named_test_exists(test: str):
    file, name = test.split("::")
    assert f"def {name}(" in (ROOT / "tests" / file).read_text()
