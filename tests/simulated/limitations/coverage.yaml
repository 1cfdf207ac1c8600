# For each topic in docs/getting-started/limitations.md: the tests that fail when the limitation is gone, or why there
# is none. If a topic makes several statements, its tests may cover only some. Paths are relative to tests/.
# tests/repository/test_manual.py compares this file with the page.

tested:
  Early stages of a feature:
  - simulated/limitations/test_api_limitations.py::test_enabled_alpha_gate_has_its_latest_behavior
  ChangeContainerStatusOnKubeletRestart:
  - actors/kubelet/probes/test_prober.py::test_readiness_after_a_kubelet_restart
  StrictIPCIDRValidation:
  - simulated/limitations/test_api_limitations.py::test_cluster_ip_is_validated_strictly_without_the_gate
  Controllers and APIs:
  - simulated/limitations/test_api_limitations.py::test_composite_pod_groups_cannot_be_enabled
  - simulated/control_plane/test_pod_groups.py::test_member_of_a_group_is_unschedulable
  - simulated/limitations/test_cluster_limitations.py::test_nodes_have_no_ttl_annotation
  Protocols:
  - simulated/limitations/test_cluster_limitations.py::test_http2_is_not_spoken
  Identity Leases:
  - simulated/control_plane/test_apiserver_identity.py::test_an_api_server_renews_its_lease_and_deletes_expired_ones
  Leader Leases:
  - simulated/control_plane/test_deposed_leader.py::test_a_renewal_changes_only_the_renew_time
  OpenAPI:
  - simulated/limitations/test_api_limitations.py::test_openapi_has_no_zero_defaults
  Raw JSON:
  - actors/apiserver/serializer/test_raw_json.py::test_the_spelling_of_numbers_and_the_order_of_ports_differ_from_kubernetes
  Pages through the proxy:
  - actors/apiserver/verbs/connect/test_links.py::test_only_absolute_links_change_wherever_the_page_is_split
  - actors/apiserver/verbs/connect/test_links.py::test_an_endless_tag_is_not_kept_in_memory
  Audit events:
  - actors/apiserver/monitoring/test_audit.py::test_internal_error_has_no_panic_stage
  Stale ServiceAccount tokens:
  - simulated/limitations/test_cluster_limitations.py::test_stale_token_is_not_counted
  Tokens in Secrets:
  - actors/apiserver/authentication/test_tokens.py::test_legacy_token_is_valid_while_its_secret_contains_it
  Custom resources:
  - actors/apiserver/customresources/test_agreement.py::test_values_and_their_ratcheting
  Resource metrics:
  - simulated/limitations/test_cluster_limitations.py::test_resource_metrics_are_served_without_metrics_server
  Egress selector:
  - simulated/limitations/test_component_limitations.py::test_egress_selector_is_rejected
  Conversion webhooks:
  - actors/apiserver/customresources/test_conversion.py::test_a_refused_object_blocks_only_lists_until_it_is_deleted
  Anonymous requests:
  - actors/apiserver/authentication/test_jwt_issuers.py::test_anonymous_requests_are_limited_to_configured_paths
  Controller identity:
  - simulated/limitations/test_cluster_limitations.py::test_controllers_have_no_service_accounts
  Idle streams:
  - simulated/limitations/test_component_limitations.py::test_setting_is_rejected
  CPU and memory pinning:
  - simulated/limitations/test_component_limitations.py::test_setting_is_rejected
  Kubelet directory:
  - actors/kubelet/plugins/test_watcher.py::test_var_lib_kubelet_maps_to_a_directory_per_node
  Host mounts:
  - actors/kubelet/volumes/test_cluster_keys.py::test_keys_are_masked_when_a_parent_directory_is_mounted
  Removal of a Pod:
  - simulated/limitations/test_cluster_limitations.py::test_removed_pod_keeps_its_grace_period
  Events in a burst:
  - kubus/api/client/test_events.py::test_a_few_go_out_at_once_and_a_rush_at_a_steady_pace
  - kubus/api/client/test_events.py::test_recorders_of_a_process_share_the_pace_and_a_full_queue_drops
  Rejected Pods:
  - simulated/limitations/test_cluster_limitations.py::test_rejected_pod_gets_no_container_statuses_after_a_change
  Steps of a rollout:
  - actors/controller_manager/workloads/test_deployment.py::test_unavailable_and_available_pods_are_removed_in_one_write
  - actors/controller_manager/workloads/test_deployment.py::test_a_surge_waits_until_an_old_replica_set_has_shrunk
  Default topology spread:
  - simulated/limitations/test_component_limitations.py::test_scheduler_does_not_read_services
  - actors/scheduler/test_pods_near_pods.py::test_default_spread_is_a_preference_and_leaves_bare_pods_alone
  Credential providers:
  - simulated/limitations/test_component_limitations.py::test_setting_is_rejected
  Service proxy:
  - simulated/limitations/test_component_limitations.py::test_setting_is_rejected
  LoadBalancer Services:
  - actors/controller_manager/test_load_balancer.py::test_node_port_is_exclusive_until_released
  Many Services with session affinity:
  - simulated/limitations/test_component_limitations.py::test_service_needs_its_own_chains
  Cluster DNS:
  - simulated/control_plane/test_addons.py::test_corefile_that_restricts_clients_is_refused
  - simulated/limitations/test_component_limitations.py::test_cluster_records_cannot_be_cached
  - simulated/control_plane/test_addons.py::test_only_the_default_corefile_gives_way_to_a_creation_or_an_apply_without_force
  PersistentVolumeClaim fields:
  - simulated/limitations/test_component_limitations.py::test_default_provisioner_rejects_the_claim
  Claim protection:
  - actors/controller_manager/volumes/test_claim_protection.py::test_foreground_deletion_of_a_pod_that_owns_its_claim_finishes
  Volume attachment:
  - actors/controller_manager/volumes/test_attach_detach.py::test_a_shared_volume_is_attached_to_each_node
  - actors/controller_manager/volumes/test_attach_detach.py::test_pending_attachment_is_deleted_when_the_driver_says_that_it_needs_none
  CSI drivers:
  - simulated/limitations/test_component_limitations.py::test_kubelet_cannot_request_volume_statistics_from_a_driver
  Settings:
  - kubus/api/test_features.py::test_unsupported_setting_is_refused_by_name
  Encryption at rest:
  - simulated/limitations/test_component_limitations.py::test_kms_v1_is_rejected
  containerd 1.x:
  - actors/kubelet/containerd/oci/test_cdi.py::test_devices_with_hooks_are_rejected
  - actors/kubelet/pods/config/test_static_real.py::test_pod_gets_a_user_namespace_if_the_runtime_supports_it
  Static Pods:
  - simulated/limitations/test_component_limitations.py::test_setting_is_rejected
  Unresponsive nodes:
  - simulated/limitations/test_cluster_limitations.py::test_node_is_not_ready_before_kubernetes_grace_period_ends
  IP families:
  - simulated/limitations/test_component_limitations.py::test_setting_is_rejected
  Default StorageClass:
  - actors/controller_manager/volumes/test_local_volumes.py::test_a_claim_binds_without_a_pod_and_is_placed_with_the_first_one
  ReadWriteMany:
  - simulated/limitations/test_cluster_limitations.py::test_shared_volume_is_a_directory_with_node_affinity
  Block devices:
  - actors/kubelet/volumes/test_block_devices.py::test_data_without_a_signature_is_left_alone
  - actors/kubelet/volumes/test_block_devices.py::test_claim_keeps_its_capacity_if_the_file_system_does_not_grow
untested:
  User certificates: There is no interface for revocation that a test could call.
  Upgrades: It limits a promise. The release gate tests what is promised.
  Datastore recovery: Such a machine looks like one that was off, so there is no result to assert.
  Beta APIs: The additional field changes no result.
  Node processes: Kubernetes' own test of mount propagation shows it.
  Events that depend on timing: They differ between two runs of Kubernetes too.
  crun 1.8: It is a property of that program.
  Very large NetworkPolicies: It depends on the machine's speed.
  Error messages: The comparisons with Kubernetes count the different wordings.

# The limits that the page's introduction or a feature's own page states.
elsewhere:
  Real nodes:
  - simulated/limitations/test_component_limitations.py::test_setting_is_rejected
  - actors/kubelet/docker/test_docker.py::test_an_old_daemon_is_rejected
  Rootless clusters:
  - kubus/cluster/test_rootless_setup.py::test_limits_need_three_delegated_controllers
  - containers/e2e/long_rootless.py::test_the_features_that_need_root_are_reported
  Advancing time:
  - kubus/cluster/test_time_advance.py::test_clusters_with_other_clocks_are_refused
  Simulated nodes:
  - simulated/limitations/test_cluster_limitations.py::test_simulated_node_runs_no_command
  Package installation:
  - kubus/cluster/test_install.py::test_other_distributions_get_their_own_package_names
  Control plane:
  - simulated/limitations/test_cluster_limitations.py::test_components_are_not_pods
  Joining machines:
  - simulated/limitations/test_cluster_limitations.py::test_kubeadm_finds_no_cluster_info
  Add-ons:
  - simulated/limitations/test_cluster_limitations.py::test_gateway_api_is_not_served
  - actors/controller_manager/test_ingress.py::test_annotations_that_are_not_applied_get_a_warning
  API Priority and Fairness:
  - actors/apiserver/flowcontrol/test_fairness.py::test_a_level_borrows_what_others_lend_and_no_more
  Admission plugins:
  - simulated/limitations/test_component_limitations.py::test_setting_is_rejected
  - actors/apiserver/admission/plugins/test_settings.py::test_invalid_admission_configuration_names_the_field
  - actors/apiserver/admission/test_table.py::test_missing_plugin_is_refused_and_listed
  Admission policies:
  - simulated/limitations/test_api_limitations.py::test_policy_has_at_most_1000_variables
  CEL:
  - kubus/cel/test_runtime_cost.py::test_cheap_but_slow_evaluation_hits_the_time_limit
  Large objects:
  - actors/apiserver/request/test_offload.py::test_work_over_the_cpu_limit_times_out
  - actors/apiserver/flowcontrol/test_memory_budget.py::test_every_write_of_a_large_object_waits_and_small_requests_do_not
  Monitoring:
  - simulated/limitations/test_cluster_limitations.py::test_components_are_not_pods
  - simulated/limitations/test_cluster_limitations.py::test_etcd_metrics_are_absent
  Certificate authorities:
  - kubus/cluster/test_machine_bundle.py::test_control_plane_bundle_has_the_ca_keys
  Docker:
  - actors/kubelet/docker/test_docker.py::test_a_rootless_daemon_or_one_with_other_files_is_unsupported
  - actors/kubelet/docker/test_docker.py::test_settings_that_docker_does_not_support_are_rejected
  Static volumes:
  - actors/kubelet/volumes/test_static_data.py::test_a_pod_waits_only_for_data_that_its_node_should_have
  Node pools:
  - actors/controller_manager/nodes/test_node_pools.py::test_no_replacement_without_ready_majority
  Image builds:
  - actors/kubelet/containerd/images/test_build_settings.py::test_unsupported_setting_is_rejected
  Network ranges:
  - kubus/cluster/test_changes.py::test_changing_cidrs_in_use_is_rejected
  NetworkPolicies:
  - actors/proxy/test_policies.py::test_pods_without_their_own_ip_are_ignored
  - actors/proxy/test_real_policies.py::test_default_deny_allows_only_node_traffic_and_replies
  Snapshots:
  - kubus/cluster/backup/test_snapshot_commands.py::test_without_flags_both_commands_list_what_is_left_out
  Volume backups:
  - kubus/cluster/backup/test_freezer.py::test_a_pod_is_paused_if_it_can_write_to_the_volume
  etcd API:
  - actors/state/etcd/test_etcd_api.py::test_health_and_authentication_are_answered_without_messages
  - actors/state/etcd/test_etcd_api.py::test_member_reports_its_status
  Config changes:
  - kubus/cluster/test_changes.py::test_changing_the_storage_backend_is_rejected
  - kubus/cluster/test_changes.py::test_renamed_control_plane_node_is_rejected
  Object history:
  - actors/apiserver/history/test_recorded_writes.py::test_events_and_lease_renewals_are_not_recorded
  Forks:
  - kubus/cluster/test_fork_plan.py::test_a_cluster_that_cannot_be_separated_is_refused
  envtest:
  - processes/envtest/test_flags.py::test_an_invalid_key_file_is_refused
  - processes/envtest/test_flags.py::test_an_unsupported_flag_is_refused
  Chaos testing:
  - kubus/chaos/test_plan.py::test_the_bus_stands_in_for_a_link_only_where_there_is_none
  - simulated/faults/test_pod_faults.py::test_faults_that_cannot_work_are_refused
  Bus and etcd ports:
  - actors/state/etcd/test_connection_limits.py::test_idle_connections_are_limited_in_number_and_time
  Custom actors:
  - processes/python/test_confined_actors.py::test_an_actor_has_no_resource_limits_of_its_own
  Built and imported images:
  - containers/e2e/test_machines_page_containers.py::test_worker_pods_are_reachable_from_workers_and_the_control_plane
  pytest clusters:
  - processes/python/test_image_pulls.py::test_nodes_pull_from_the_registries_that_the_machine_reaches
