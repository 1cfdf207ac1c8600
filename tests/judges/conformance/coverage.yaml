# The upstream conformance tests that Kubus covers, by area, each with the tests that check the same behavior.
# Paths are relative to tests/. Upstream uses some names more than once. See docs/reference/conformance.md.

sig-api-machinery:
- name: Priority and Fairness FlowSchema API
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
  - judges/conformance/control_plane/test_lives.py::test_status_subresource_is_read_patched_and_updated
- name: Priority and Fairness PriorityLevelConfiguration API
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
  - judges/conformance/control_plane/test_lives.py::test_status_subresource_is_read_patched_and_updated
- name: Admission webhook, list mutating webhooks
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_admission_webhook_list_mutating_webhooks
- name: Admission webhook, list validating webhooks
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_admission_webhook_list_validating_webhooks
- name: Admission webhook, update mutating webhook
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_admission_webhook_update_mutating_webhook
- name: Validating Admission webhook, create and update validating webhook configuration with matchConditions
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_match_conditions_are_stored
- name: Admission webhook, deny attach
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_admission_webhook_deny_attach
- name: Admission webhook, deny custom resource create and delete
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_admission_webhook_deny_custom_resource_create_and_delete
- name: Admission webhook, deny custom resource definition
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_admission_webhook_deny_custom_resource_definition
- name: Admission webhook, honor timeout
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_admission_webhook_honor_timeout
- name: Admission webhook, discovery document
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_admission_webhook_discovery_document
- name: Admission webhook, ordered mutation
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_admission_webhook_ordered_mutation
- name: Admission webhook, mutate custom resource
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_admission_webhook_mutate_custom_resource
- name: Admission webhook, mutate custom resource with different stored version
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_custom_resources_are_mutated_whatever_is_stored
- name: Admission webhook, mutate custom resource with pruning
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_what_the_schema_lacks_is_pruned_after_mutation
- name: Mutating Admission webhook, mutating webhook excluding object with specific name
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_all_but_one_name_is_mutated
- name: Admission webhook, admission control not allowed on webhook configuration objects
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_configurations_are_out_of_reach
- name: Admission webhook, fail closed
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_admission_webhook_fail_closed
- name: Aggregated Discovery Interface
  tests:
  - judges/conformance/control_plane/test_discovery.py::test_aggregated_discovery_interface
- name: Aggregated Discovery Interface CRDs
  tests:
  - judges/conformance/control_plane/test_discovery.py::test_aggregated_discovery_interface_crds
- name: Aggregated Discovery Endpoint Accept Headers
  tests:
  - judges/conformance/control_plane/test_discovery.py::test_aggregated_discovery_endpoint_accept_headers
- name: aggregator-supports-the-sample-apiserver
  tests:
  - judges/conformance/control_plane/processes/test_aggregator.py::test_aggregator_supports_the_sample_apiserver
- name: Custom Resource Definition Conversion Webhook, conversion custom resource
  tests:
  - judges/conformance/control_plane/processes/test_conversion.py::test_custom_resource_definition_conversion_webhook_conversion_custom_resource
- name: Custom Resource Definition, watch
  tests:
  - judges/conformance/control_plane/test_definitions.py::test_custom_resource_definition_watch
- name: Custom Resource Definition, create
  tests:
  - judges/conformance/control_plane/test_definitions.py::test_custom_resource_definition_create
- name: Custom Resource Definition, status sub-resource
  tests:
  - judges/conformance/control_plane/test_definitions.py::test_custom_resource_definition_status_sub_resource
- name: Custom Resource Definition, list
  tests:
  - judges/conformance/control_plane/test_definitions.py::test_custom_resource_definition_list
- name: Custom Resource Definition, defaulting
  tests:
  - judges/conformance/control_plane/test_definitions.py::test_defaults_come_to_new_objects_and_to_stored_ones
- name: custom-resource-definition-field-selectors-list-watch-register-informers
  tests:
  - judges/conformance/control_plane/processes/test_conversion.py::test_custom_resource_definition_field_selectors_list_watch_register_informers
- name: Custom Resource OpenAPI Publish, stop serving version
  tests:
  - judges/conformance/control_plane/test_published_schemas.py::test_custom_resource_openapi_publish_stop_serving_version
- name: Custom Resource OpenAPI Publish, version rename
  tests:
  - judges/conformance/control_plane/test_published_schemas.py::test_custom_resource_openapi_publish_version_rename
- name: Custom Resource OpenAPI Publish, with x-kubernetes-preserve-unknown-fields at root
  tests:
  - judges/conformance/control_plane/processes/test_kubectl_schemas.py::test_custom_resource_openapi_publish_with_preserve_unknown_fields_at_root
- name: Custom Resource OpenAPI Publish, with x-kubernetes-preserve-unknown-fields in embedded object
  tests:
  - judges/conformance/control_plane/processes/test_kubectl_schemas.py::test_anything_in_a_nested_object
- name: Custom Resource OpenAPI Publish, with validation schema
  tests:
  - judges/conformance/control_plane/processes/test_kubectl_schemas.py::test_custom_resource_openapi_publish_with_validation_schema
- name: Custom Resource OpenAPI Publish, with x-kubernetes-preserve-unknown-fields in object
  tests:
  - judges/conformance/control_plane/processes/test_kubectl_schemas.py::test_custom_resource_openapi_publish_with_preserve_unknown_fields_in_object
- name: Custom Resource OpenAPI Publish, varying groups
  tests:
  - judges/conformance/control_plane/test_published_schemas.py::test_custom_resource_openapi_publish_varying_groups
- name: Custom Resource OpenAPI Publish, varying versions
  tests:
  - judges/conformance/control_plane/test_published_schemas.py::test_custom_resource_openapi_publish_varying_versions
- name: Discovery, confirm the groupVerion and a resourcefrom each apiGroup
  tests:
  - judges/conformance/control_plane/test_discovery.py::test_discovery_confirm_the_group_verion_and_a_resourcefrom_each_api_group
- name: Server side field validation, valid CR with validation schema
  tests:
  - judges/conformance/control_plane/test_field_validation.py::test_server_side_field_validation_valid_cr_with_validation_schema
- name: Server side field validation, unknown fields CR fails validation
  tests:
  - judges/conformance/control_plane/test_field_validation.py::test_server_side_field_validation_unknown_fields_cr_fails_validation
- name: Server side field validation, typed object
  tests:
  - judges/conformance/control_plane/test_field_validation.py::test_server_side_field_validation_typed_object
  - judges/conformance/control_plane/test_field_validation.py::test_unknown_field_is_dropped_with_a_warning_by_default
- name: Server side field validation, unknown metadata
  tests:
  - judges/conformance/control_plane/test_field_validation.py::test_server_side_field_validation_unknown_metadata
- name: Server side field validation, typed unknown metadata
  tests:
  - judges/conformance/control_plane/test_field_validation.py::test_server_side_field_validation_typed_unknown_metadata
- name: Garbage Collector, delete deployment, propagation policy background
  tests:
  - judges/conformance/control_plane/test_garbage.py::test_a_deployment_in_the_background
- name: Garbage Collector, delete replication controller, propagation policy background
  tests:
  - judges/conformance/control_plane/test_garbage.py::test_a_controller_in_the_background
- name: Garbage Collector, delete replication controller, after owned pods
  tests:
  - judges/conformance/control_plane/test_garbage.py::test_garbage_collector_delete_replication_controller_after_owned_pods
- name: Garbage Collector, dependency cycle
  tests:
  - judges/conformance/control_plane/test_garbage.py::test_garbage_collector_dependency_cycle
- name: Garbage Collector, multiple owners
  tests:
  - judges/conformance/control_plane/test_garbage.py::test_garbage_collector_multiple_owners
- name: Garbage Collector, delete deployment, propagation policy orphan
  tests:
  - judges/conformance/control_plane/test_garbage.py::test_garbage_collector_delete_deployment_propagation_policy_orphan
- name: MutatingAdmissionPolicy
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
  - judges/conformance/control_plane/test_policies.py::test_mutating_admission_policy
- name: MutatingAdmissionPolicy API
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
- name: Namespace, apply finalizer to a namespace
  tests:
  - judges/conformance/control_plane/test_namespaces.py::test_namespace_apply_finalizer_to_a_namespace
- name: Namespace, apply changes to a namespace status
  tests:
  - judges/conformance/control_plane/test_namespaces.py::test_namespace_apply_changes_to_a_namespace_status
- name: namespace-deletion-removes-pods
  tests:
  - judges/conformance/control_plane/test_namespaces.py::test_namespace_deletion_removes_pods
- name: Ordered Namespace Deletion
  tests:
  - judges/conformance/control_plane/test_namespaces.py::test_ordered_namespace_deletion
- name: ResourceQuota, apply changes to a ResourceQuota status
  tests:
  - judges/conformance/control_plane/test_quotas.py::test_resource_quota_apply_changes_to_a_resource_quota_status
- name: ResourceQuota, object count quota, pod
  tests:
  - judges/conformance/control_plane/test_quotas.py::test_resource_quota_object_count_quota_pod
- name: ResourceQuota, object count quota, replicaSet
  tests:
  - judges/conformance/control_plane/test_quotas.py::test_resource_quota_object_count_quota_replica_set
- name: ResourceQuota, object count quota, secret
  tests:
  - judges/conformance/control_plane/test_quotas.py::test_resource_quota_object_count_quota_secret
- name: ResourceQuota, object count quota, resourcequotas
  tests:
  - judges/conformance/control_plane/test_quotas.py::test_resource_quota_object_count_quota_resourcequotas
- name: ResourceQuota, manage lifecycle of a ResourceQuota
  tests:
  - judges/conformance/control_plane/test_quotas.py::test_resource_quota_manage_lifecycle_of_a_resource_quota
- name: API metadata HTTP return
  tests:
  - judges/conformance/control_plane/test_discovery.py::test_api_metadata_http_return
- name: ValidatingAdmissionPolicy
  tests:
  - judges/conformance/control_plane/test_policies.py::test_expressions_have_variables
- name: ValidatingAdmissionPolicy API
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
  - judges/conformance/control_plane/test_lives.py::test_status_subresource_is_read_patched_and_updated
- name: ValidatingadmissionPolicyBinding API
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
- name: ValidatingAdmissionPolicy
  tests:
  - judges/conformance/control_plane/test_policies.py::test_a_deployment_is_validated
- name: watch-configmaps-closed-and-restarted
  tests:
  - judges/conformance/control_plane/test_watches.py::test_watch_configmaps_closed_and_restarted
- name: watch-configmaps-label-changed
  tests:
  - judges/conformance/control_plane/test_watches.py::test_watch_configmaps_label_changed
- name: watch-consistency
  tests:
  - judges/conformance/control_plane/test_watches.py::test_watch_consistency
- name: Confirm a server version
  tests:
  - judges/conformance/control_plane/test_discovery.py::test_confirm_a_server_version
- name: Admission webhook, update validating webhook
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_changed_rules_of_a_validating_webhook_take_effect
- name: Mutating Admission webhook, create and update mutating webhook configuration with matchConditions
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_match_conditions_are_stored
- name: Admission webhook, deny create
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_webhook_denies_config_maps_in_selected_namespaces
  - judges/conformance/control_plane/processes/test_webhooks.py::test_webhook_that_denies_or_hangs_prevents_a_pod
- name: Admission webhook, mutation with defaulting
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_defaults_are_applied_after_mutation
- name: Mutating Admission webhook, reject mutating webhook configurations with invalid matchConditions
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_invalid_match_conditions_are_rejected
- name: Validing Admission webhook, reject validating webhook configurations with invalid matchConditions
  tests:
  - judges/conformance/control_plane/processes/test_webhooks.py::test_invalid_match_conditions_are_rejected
- name: Aggregated Discovery Endpoint Accept Headers CRDs
  tests:
  - judges/conformance/control_plane/test_discovery.py::test_aggregated_discovery_interface_crds
- name: Custom Resource Definition Conversion Webhook, convert mixed version list
  tests:
  - judges/conformance/control_plane/processes/test_conversion.py::test_list_converts_objects_of_different_stored_versions
- name: Custom Resource Definition, discovery
  tests:
  - judges/conformance/control_plane/test_discovery.py::test_custom_resource_definitions_are_discovered
- name: Custom Resource OpenAPI Publish, varying kinds
  tests:
  - judges/conformance/control_plane/test_published_schemas.py::test_custom_resource_openapi_publish_varying_kinds
- name: Discovery, confirm the PreferredVersion for each api group
  tests:
  - judges/conformance/control_plane/test_discovery.py::test_each_group_prefers_one_of_its_versions
- name: Server side field validation, unknown fields CR no validation schema
  tests:
  - judges/conformance/control_plane/test_field_validation.py::test_strict_apply_accepts_any_field_without_a_schema
- name: Server side field validation, CR duplicates
  tests:
  - judges/conformance/control_plane/test_field_validation.py::test_strict_apply_rejects_duplicates_among_preserved_fields
- name: Garbage Collector, delete replication controller, propagation policy orphan
  tests:
  - judges/conformance/control_plane/test_garbage.py::test_orphaned_pods_outlive_their_controller
- name: MutatingAdmissionPolicy
  tests:
  - judges/conformance/control_plane/test_policies.py::test_mutating_admission_policy_adds_annotations
- name: MutatingAdmissionPolicyBinding API
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
- name: Namespace, apply update to a namespace
  tests:
  - judges/conformance/control_plane/test_namespaces.py::test_namespace_is_updated_and_patched
- name: namespace-deletion-removes-services
  tests:
  - judges/conformance/control_plane/test_namespaces.py::test_namespace_deletion_removes_services
- name: Namespace patching
  tests:
  - judges/conformance/control_plane/test_namespaces.py::test_namespace_is_updated_and_patched
- name: ResourceQuota, update and delete
  tests:
  - judges/conformance/control_plane/test_quotas.py::test_quota_is_updated_and_deleted
- name: ResourceQuota, object count quota, configmap
  tests:
  - judges/conformance/control_plane/test_quotas.py::test_quota_counts_an_object_while_it_exists
- name: ResourceQuota, object count quota, replicationController
  tests:
  - judges/conformance/control_plane/test_quotas.py::test_quota_counts_an_object_while_it_exists
- name: ResourceQuota, object count quota, service
  tests:
  - judges/conformance/control_plane/test_quotas.py::test_quota_counts_services_and_node_ports
- name: ResourceQuota, quota scope, BestEffort and NotBestEffort scope
  tests:
  - judges/conformance/control_plane/test_quotas.py::test_quota_counts_only_pods_in_its_scope
- name: ResourceQuota, quota scope, Terminating and NotTerminating scope
  tests:
  - judges/conformance/control_plane/test_quotas.py::test_quota_counts_only_pods_in_its_scope
- name: API Chunking, server should return chunks of results for list calls
  tests:
  - judges/conformance/control_plane/test_pagination.py::test_pages_form_one_consistent_list
- name: API Chunking, server should support continue listing from the last key even if the original version has been compacted away
  tests:
  - judges/conformance/control_plane/test_pagination.py::test_expired_list_continues_at_a_newer_version
- name: watch-configmaps-from-resource-version
  tests:
  - judges/conformance/control_plane/test_watches.py::test_watch_starts_after_a_past_version
- name: watch-configmaps-with-multiple-watchers
  tests:
  - judges/conformance/control_plane/test_watches.py::test_each_watch_receives_only_what_it_selects
sig-apps:
- name: ControllerRevision, resource lifecycle
  tests:
  - judges/conformance/control_plane/test_daemon_sets.py::test_controller_revision_resource_lifecycle
- name: CronJob Suspend
  tests:
  - judges/conformance/control_plane/test_cron_jobs.py::test_cron_job_suspend
- name: CronJob ForbidConcurrent
  tests:
  - judges/conformance/control_plane/test_cron_jobs.py::test_cron_job_forbid_concurrent
- name: CronJob ReplaceConcurrent
  tests:
  - judges/conformance/control_plane/test_cron_jobs.py::test_cron_job_replace_concurrent
- name: CronJob AllowConcurrent
  tests:
  - judges/conformance/control_plane/test_cron_jobs.py::test_cron_job_allow_concurrent
- name: CronJob API Operations
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
  - judges/conformance/control_plane/test_lives.py::test_status_subresource_is_read_patched_and_updated
- name: DaemonSet, list and delete a collection of DaemonSets
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_workload_supports_all_verbs
- name: DaemonSet-FailedPodCreation
  tests:
  - judges/conformance/control_plane/test_daemon_sets.py::test_daemon_set_failed_pod_creation
- name: DaemonSet-Rollback
  tests:
  - judges/conformance/control_plane/test_daemon_sets.py::test_a_rollback_leaves_those_alone_that_never_changed
- name: DaemonSet-NodeSelection
  tests:
  - judges/conformance/control_plane/test_daemon_sets.py::test_daemon_set_node_selection
- name: DaemonSet-Creation
  tests:
  - judges/conformance/control_plane/test_daemon_sets.py::test_daemon_set_creation
- name: DaemonSet-RollingUpdate
  tests:
  - judges/conformance/control_plane/test_daemon_sets.py::test_daemon_set_rolling_update
- name: DaemonSet, status sub-resource
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_status_subresource_is_read_patched_and_updated
- name: Deployment RevisionHistoryLimit
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_deployment_revision_history_limit
- name: Deployment Proportional Scaling
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_deployment_proportional_scaling
- name: Deployment, completes the lifecycle of a Deployment
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_deployment_completes_the_lifecycle_of_a_deployment
- name: Deployment, status sub-resource
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_status_is_writable_while_a_controller_updates_it
- name: 'PodDisruptionBudget: list and delete collection'
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_workload_supports_all_verbs
- name: 'PodDisruptionBudget: block an eviction until the PDB is updated to allow it'
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_a_budget_keeps_pods_until_it_allows_an_eviction
- name: 'PodDisruptionBudget: create, update, patch, and delete object'
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_workload_supports_all_verbs
- name: Jobs, orphan pods, re-adoption
  tests:
  - judges/conformance/control_plane/test_jobs.py::test_jobs_orphan_pods_re_adoption
- name: Ensure pod failure policy allows to ignore failure matching on the DisruptionTarget condition
  tests:
  - judges/conformance/control_plane/test_jobs.py::test_an_evicted_pod_is_no_failure_of_its_job
- name: Verify Pod Failure policy allows to fail job early on exit code.
  tests:
  - judges/conformance/test_sig_apps_jobs.py::test_verify_pod_failure_policy_allows_to_fail_job_early_on_exit_code
- name: Jobs, apply changes to status
  tests:
  - judges/conformance/control_plane/test_jobs.py::test_jobs_apply_changes_to_status
- name: Ensure Pods of an Indexed Job get a unique index.
  tests:
  - judges/conformance/test_sig_apps_jobs.py::test_ensure_pods_of_an_indexed_job_get_a_unique_index
- name: Jobs, active pods, graceful termination
  tests:
  - judges/conformance/control_plane/test_jobs.py::test_jobs_active_pods_graceful_termination
- name: Ensure that all indexes are executed for an indexed job with backoffLimitPerIndex despite some failing
  tests:
  - judges/conformance/control_plane/test_jobs.py::test_each_index_has_its_tries
- name: Jobs, manage lifecycle
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_workload_supports_all_verbs
- name: Mark indexes as failed when the FailIndex action is matched in podFailurePolicy
  tests:
  - judges/conformance/test_sig_apps_jobs.py::test_an_index_fails_at_once
- name: Ensure that job with successPolicy succeededCount rule succeeded even when some indexes remain pending
  tests:
  - judges/conformance/test_sig_apps_jobs.py::test_some_indexes_are_enough
- name: Ensure that job with successPolicy succeededIndexes rule succeeded even when some indexes remain pending
  tests:
  - judges/conformance/test_sig_apps_jobs.py::test_some_indexes_are_enough
- name: Replica Set, adopt matching pods and release non matching pods
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_pods_are_adopted_and_released
- name: ReplicaSet, list and delete a collection of ReplicaSets
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_replica_set_list_and_delete_a_collection_of_replica_sets
- name: ReplicaSet, status sub-resource
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_status_is_writable_while_a_controller_updates_it
- name: Replication Controller, adopt matching pods
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_pods_are_adopted_and_released
- name: Replication Controller, get and update ReplicationController scale
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_replication_controller_get_and_update_replication_controller_scale
- name: Replication Controller, run basic image
  tests:
  - judges/conformance/test_sig_network.py::test_replica_responds_with_its_name
- name: Replication Controller, check for issues like exceeding allocated quota
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_replication_controller_check_for_issues_like_exceeding_allocated_quota
- name: Replication Controller, lifecycle
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_replication_controller_lifecycle
- name: StatefulSet, Burst Scaling
  tests:
  - judges/conformance/control_plane/test_stateful_sets.py::test_stateful_set_burst_scaling
- name: StatefulSet, Scaling
  tests:
  - judges/conformance/control_plane/test_stateful_sets.py::test_stateful_set_scaling
- name: StatefulSet, Recreate Failed Pod
  tests:
  - judges/conformance/control_plane/test_stateful_sets.py::test_stateful_set_recreate_failed_pod
- name: StatefulSet, list, patch and delete a collection of StatefulSets
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_workload_supports_all_verbs
- name: StatefulSet, Rolling Update with Partition
  tests:
  - judges/conformance/control_plane/test_stateful_sets.py::test_stateful_set_rolling_update_with_partition
- name: StatefulSet, status sub-resource
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_status_subresource_is_read_patched_and_updated
- name: Deployment, completes the scaling of a Deployment subresource
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_scale_subresource_is_read_updated_and_patched
- name: Deployment Recreate
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_recreate_starts_no_pod_while_an_old_one_runs
- name: Deployment RollingUpdate
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_rolling_update_replaces_an_adopted_replica_set
- name: Deployment Rollover
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_new_template_supersedes_a_stuck_rollout
- name: 'PodDisruptionBudget: Status updates'
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_budget_status_is_computed_updated_and_patched
- name: 'PodDisruptionBudget: update and patch status'
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_budget_status_is_computed_updated_and_patched
- name: Jobs, completion after task failure
  tests:
  - judges/conformance/test_sig_apps_jobs.py::test_job_completes_when_containers_fail_once_and_restart
- name: Terminate job execution when the maxFailedIndexes is exceeded
  tests:
  - judges/conformance/control_plane/test_jobs.py::test_job_ends_when_too_many_indexes_have_failed
- name: Ensure that job with successPolicy succeeded when all indexes succeeded
  tests:
  - judges/conformance/control_plane/test_jobs.py::test_success_policy_is_the_reason_when_all_indexes_succeed
- name: ReplicaSet, is created, Replaced and Patched
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_replica_set_is_replaced_and_patched
- name: ReplicaSet, completes the scaling of a ReplicaSet subresource
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_scale_subresource_is_read_updated_and_patched
- name: Replica Set, run basic image
  tests:
  - judges/conformance/test_sig_network.py::test_replica_responds_with_its_name
- name: Replication Controller, release pods
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_pods_are_adopted_and_released
- name: StatefulSet resource Replica scaling
  tests:
  - judges/conformance/control_plane/test_workloads.py::test_scale_subresource_is_read_updated_and_patched
- name: StatefulSet, Rolling Update
  tests:
  - judges/conformance/control_plane/test_stateful_sets.py::test_stateful_set_rolls_forward_and_back
sig-architecture:
- name: Conformance tests minimum number of nodes.
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_conformance_tests_minimum_number_of_nodes
sig-auth:
- name: CertificateSigningRequest API
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
  - judges/conformance/control_plane/test_lives.py::test_status_subresource_is_read_patched_and_updated
- name: OIDC Discovery (ServiceAccountIssuerDiscovery)
  tests:
  - judges/conformance/control_plane/test_service_accounts.py::test_oidc_discovery_is_served_to_service_accounts
  - judges/conformance/test_sig_auth_pods.py::test_oidc_discovery_service_account_issuer_discovery
- name: Service account tokens auto mount optionally
  tests:
  - judges/conformance/test_sig_auth_pods.py::test_service_account_tokens_auto_mount_optionally
- name: ServiceAccount, create and review token
  tests:
  - judges/conformance/control_plane/test_service_accounts.py::test_service_account_create_and_review_token
- name: RootCA ConfigMap test
  tests:
  - judges/conformance/control_plane/test_service_accounts.py::test_root_ca_config_map_test
- name: Service Account Tokens Must AutoMount
  tests:
  - judges/conformance/test_sig_auth_pods.py::test_service_account_tokens_must_auto_mount
- name: ServiceAccount lifecycle test
  tests:
  - judges/conformance/control_plane/test_service_accounts.py::test_service_account_lifecycle_test
- name: ServiceAccount, update a ServiceAccount
  tests:
  - judges/conformance/control_plane/test_service_accounts.py::test_service_account_update_a_service_account
- name: SubjectReview, API Operations
  tests:
  - judges/conformance/control_plane/test_service_accounts.py::test_subject_review_api_operations
- name: TokenRequestProjection should mount a projected volume with token using TokenRequest API.
  tests:
  - judges/conformance/test_sig_auth_pods.py::test_projected_volume_has_a_token_of_the_pod
sig-cli:
- name: Kubectl, guestbook application
  tests:
  - judges/conformance/test_sig_cli_pods.py::test_kubectl_guestbook_application
- name: Kubectl, cluster info
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_kubectl_cluster_info
- name: Kubectl, describe pod or rc
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_kubectl_describe_pod_or_rc
- name: Kubectl, label update
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_kubectl_label_update
- name: Kubectl, patch to annotate
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_kubectl_patch_to_annotate
- name: Kubectl, replace
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_kubectl_replace
- name: Kubectl, run pod
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_kubectl_run_pod
- name: Kubectl, version
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_kubectl_version
- name: Kubectl, proxy socket
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_kubectl_proxy_socket
- name: Kubectl, proxy port zero
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_kubectl_proxy_port_zero
- name: Kubectl, replication controller
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_a_replication_controller_is_created_and_scaled
- name: Kubectl, scale replication controller
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_a_replication_controller_is_created_and_scaled
- name: Kubectl, logs
  tests:
  - judges/conformance/test_sig_cli_pods.py::test_kubectl_logs
- name: Kubectl, check version v1
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_kubectl_api_versions
- name: Kubectl, diff Deployment
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_kubectl_diff
- name: Kubectl, create service, replication controller
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_kubectl_expose
- name: Kubectl, server-side dry-run Pod
  tests:
  - judges/conformance/control_plane/processes/test_kubectl.py::test_kubectl_dry_run_changes_nothing
sig-instrumentation:
- name: New Event resource lifecycle, testing a list of events
  tests:
  - judges/conformance/control_plane/test_events.py::test_new_event_resource_lifecycle_testing_a_list_of_events
- name: New Event resource lifecycle, testing a single event
  tests:
  - judges/conformance/control_plane/test_events.py::test_new_event_resource_lifecycle_testing_a_single_event
- name: Event, manage lifecycle of an Event
  tests:
  - judges/conformance/control_plane/test_events.py::test_event_manage_lifecycle_of_an_event
- name: Event, delete a collection
  tests:
  - judges/conformance/control_plane/test_events.py::test_collection_of_core_events_is_deleted
sig-network:
- name: kubernetes.default Endpoints and EndpointSlices
  tests:
  - judges/conformance/test_sig_network.py::test_kubernetes_default_endpoints_and_endpoint_slices
- name: DNS, cluster
  tests:
  - judges/conformance/test_sig_network_names.py::test_dns_cluster
- name: DNS, for ExternalName Services
  tests:
  - judges/conformance/test_sig_network_names.py::test_dns_for_external_name_services
- name: DNS, resolve the hostname
  tests:
  - judges/conformance/test_sig_network_names.py::test_pod_with_hostname_and_subdomain_resolves
- name: DNS, resolve the subdomain
  tests:
  - judges/conformance/test_sig_network_names.py::test_pod_with_hostname_and_subdomain_resolves
- name: DNS, services
  tests:
  - judges/conformance/test_sig_network_names.py::test_cluster_ip_and_headless_services_resolve
- name: DNS, cluster
  tests:
  - judges/conformance/test_sig_network_names.py::test_the_clusters_own_services
- name: DNS, PQDN for services
  tests:
  - judges/conformance/test_sig_network_names.py::test_cluster_ip_and_headless_services_resolve
- name: DNS, custom dnsConfig
  tests:
  - judges/conformance/test_sig_network.py::test_dns_custom_dns_config
- name: EndpointSlice, creation/deletion
  tests:
  - judges/conformance/control_plane/test_services.py::test_endpoint_slice_creation_deletion
- name: EndpointSlice, multiple IPs, multiple ports
  tests:
  - judges/conformance/test_sig_network.py::test_endpoint_slice_multiple_ips_multiple_ports
- name: EndpointSlice, single IP, multiple ports
  tests:
  - judges/conformance/test_sig_network.py::test_endpoint_slice_single_ip_multiple_ports
- name: EndpointSlice API
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
- name: EndpointSlice Mirroring
  tests:
  - judges/conformance/control_plane/test_services.py::test_endpoint_slice_mirroring
- name: Endpoint resource lifecycle
  tests:
  - judges/conformance/control_plane/test_services.py::test_endpoint_resource_lifecycle
- name: Endpoints, "empty" Service
  tests:
  - judges/conformance/control_plane/test_services.py::test_endpoints_empty_service
- name: IngressClass API
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
- name: Networking, intra pod http
  tests:
  - judges/conformance/test_sig_network.py::test_networking_intra_pod_http
- name: Networking, intra pod udp
  tests:
  - judges/conformance/test_sig_network.py::test_networking_intra_pod_udp
- name: Networking, intra pod http, from node
  tests:
  - judges/conformance/test_sig_network.py::test_networking_intra_pod_http_from_node
- name: Proxy, validate Proxy responses
  tests:
  - judges/conformance/test_sig_network.py::test_every_method_goes_through
- name: Proxy, validate ProxyWithPath responses
  tests:
  - judges/conformance/test_sig_network.py::test_every_method_goes_through
- name: Proxy through apiserver to a Service
  tests:
  - judges/conformance/test_sig_network.py::test_proxy_through_apiserver_to_a_service
- name: Service endpoint latency, thresholds
  tests:
  - judges/conformance/control_plane/test_services.py::test_service_endpoint_latency_thresholds
- name: IPAddress API
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
- name: ServiceCIDR API
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
  - judges/conformance/control_plane/test_lives.py::test_status_subresource_is_read_patched_and_updated
- name: Service, change type, ClusterIP to ExternalName
  tests:
  - judges/conformance/test_sig_network_names.py::test_service_changes_to_external_name
- name: Service, change type, ExternalName to ClusterIP
  tests:
  - judges/conformance/test_sig_network_names.py::test_external_name_changes_to_service
- name: Service, change type, ExternalName to NodePort
  tests:
  - judges/conformance/test_sig_network_names.py::test_external_name_changes_to_service
- name: Service, change type, NodePort to ExternalName
  tests:
  - judges/conformance/test_sig_network_names.py::test_service_changes_to_external_name
- name: Service, NodePort Service
  tests:
  - judges/conformance/test_sig_network_names.py::test_service_node_port_service
- name: Service, NodePort type, session affinity to None
  tests:
  - judges/conformance/test_sig_network_names.py::test_session_affinity_is_switched_on_and_off
- name: Service, ClusterIP type, session affinity to None
  tests:
  - judges/conformance/test_sig_network_names.py::test_session_affinity_is_switched_on_and_off
- name: Service, complete ServiceStatus lifecycle
  tests:
  - judges/conformance/control_plane/test_services.py::test_service_complete_service_status_lifecycle
- name: Find Kubernetes Service in default Namespace
  tests:
  - judges/conformance/control_plane/test_services.py::test_find_kubernetes_service_in_default_namespace
- name: Service, endpoints
  tests:
  - judges/conformance/control_plane/test_services.py::test_service_endpoints
- name: Service, should serve endpoints on same port and different protocols.
  tests:
  - judges/conformance/test_sig_network.py::test_service_should_serve_endpoints_on_same_port_and_different_protocols
- name: Service, endpoints with multiple ports
  tests:
  - judges/conformance/control_plane/test_services.py::test_service_endpoints_with_multiple_ports
- name: Kubernetes Service
  tests:
  - judges/conformance/control_plane/test_services.py::test_kubernetes_service_has_an_https_port
- name: EndpointSlice, "empty" Service
  tests:
  - judges/conformance/control_plane/test_services.py::test_endpoints_empty_service
- name: Endpoints, creation/deletion
  tests:
  - judges/conformance/control_plane/test_services.py::test_endpoints_list_the_matching_pods
- name: Scheduling, HostPort matching and HostIP and Protocol not-matching
  tests:
  - judges/conformance/test_sig_network.py::test_pods_share_a_host_port_by_address_and_protocol
- name: Ingress API
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
  - judges/conformance/control_plane/test_lives.py::test_status_subresource_is_read_patched_and_updated
- name: Networking, intra pod http, from node
  tests:
  - judges/conformance/test_sig_network.py::test_networking_intra_pod_http_from_node
- name: Service, deletes a collection of services
  tests:
  - judges/conformance/control_plane/test_services.py::test_collection_of_services_is_deleted
- name: Service, NodePort type, session affinity to ClientIP
  tests:
  - judges/conformance/test_sig_network_names.py::test_session_affinity_is_switched_on_and_off
- name: Service, ClusterIP type, session affinity to ClientIP
  tests:
  - judges/conformance/test_sig_network_names.py::test_session_affinity_is_switched_on_and_off
sig-node:
- name: ConfigMap, from environment field with various prefixes
  tests:
  - judges/conformance/test_sig_node_environment.py::test_container_has_the_expected_environment
- name: ConfigMap, from environment variables
  tests:
  - judges/conformance/test_sig_node_environment.py::test_container_has_the_expected_environment
- name: ConfigMap, with empty-key
  tests:
  - judges/conformance/control_plane/test_objects.py::test_an_empty_key_is_refused
- name: ConfigMap lifecycle
  tests:
  - judges/conformance/control_plane/test_objects.py::test_resource_supports_all_verbs
- name: ConfigMap Update
  tests:
  - judges/conformance/control_plane/test_objects.py::test_resource_supports_all_verbs
- name: Pod Lifecycle, post start exec hook
  tests:
  - judges/conformance/test_sig_node_hooks.py::test_a_hook_is_called
- name: Pod Lifecycle, post start http hook
  tests:
  - judges/conformance/test_sig_node_hooks.py::test_a_hook_is_called
- name: Pod Lifecycle, prestop exec hook
  tests:
  - judges/conformance/test_sig_node_hooks.py::test_a_hook_is_called
- name: Pod Lifecycle, prestop http hook
  tests:
  - judges/conformance/test_sig_node_hooks.py::test_a_hook_is_called
- name: Container Runtime, TerminationMessage, from log output of succeeding container
  tests:
  - judges/conformance/test_sig_node_containers.py::test_termination_message_is_reported
- name: Container Runtime, TerminationMessage, from file of succeeding container
  tests:
  - judges/conformance/test_sig_node_containers.py::test_termination_message_is_reported
- name: Container Runtime, TerminationMessage, from container's log output of failing container
  tests:
  - judges/conformance/test_sig_node_containers.py::test_termination_message_is_reported
- name: Container Runtime, TerminationMessagePath, non-root user and non-default path
  tests:
  - judges/conformance/test_sig_node_containers.py::test_termination_message_is_reported
- name: Container Runtime, Restart Policy, Pod Phases
  tests:
  - judges/conformance/test_sig_node_containers.py::test_container_runtime_restart_policy_pod_phases
- name: Containers, with command
  tests:
  - judges/conformance/test_sig_node_environment.py::test_container_has_the_expected_environment
- name: Containers, with command and arguments
  tests:
  - judges/conformance/test_sig_node_environment.py::test_container_has_the_expected_environment
- name: Containers, without command and arguments
  tests:
  - judges/conformance/test_sig_node_environment.py::test_containers_without_command_and_arguments
- name: DownwardAPI, environment for CPU and memory limits and requests
  tests:
  - judges/conformance/test_sig_node_environment.py::test_container_has_the_expected_environment
- name: DownwardAPI, environment for host ip
  tests:
  - judges/conformance/test_sig_node_environment.py::test_addresses_and_names
- name: DownwardAPI, environment for hostIPs
  tests:
  - judges/conformance/test_sig_node_environment.py::test_addresses_and_names
- name: DownwardAPI, environment for name, namespace and ip
  tests:
  - judges/conformance/test_sig_node_environment.py::test_addresses_and_names
- name: Ephemeral Container, update ephemeral containers
  tests:
  - judges/conformance/test_sig_node_pods.py::test_ephemeral_container_update_ephemeral_containers
- name: Ephemeral Container Creation
  tests:
  - judges/conformance/test_sig_node_pods.py::test_ephemeral_container_creation
- name: Image Volume
  tests:
  - judges/conformance/test_sig_node_containers.py::test_image_volume
- name: init-container-starts-app-restartalways-pod
  tests:
  - judges/conformance/test_sig_node_containers.py::test_init_containers_of_a_pod_that_always_restarts
- name: init-container-starts-app-restartnever-pod
  tests:
  - judges/conformance/test_sig_node_containers.py::test_init_containers_of_a_pod_that_never_restarts
- name: init-container-fails-stops-app-restartnever-pod
  tests:
  - judges/conformance/test_sig_node_containers.py::test_a_failed_init_container_ends_a_pod_that_never_restarts
- name: init-container-fails-stops-app-restartalways-pod
  tests:
  - judges/conformance/test_sig_node_containers.py::test_a_failing_init_container_is_restarted_in_a_pod_that_always_restarts
- name: Kubelet, log output, default
  tests:
  - judges/conformance/test_sig_node_containers.py::test_kubelet_log_output_default
- name: Kubelet, failed pod, delete
  tests:
  - judges/conformance/test_sig_node_containers.py::test_a_pod_that_always_fails
- name: Kubelet, failed pod, terminated reason
  tests:
  - judges/conformance/test_sig_node_containers.py::test_a_pod_that_always_fails
- name: Kubelet, pod with read only root file system
  tests:
  - judges/conformance/test_sig_node_containers.py::test_kubelet_pod_with_read_only_root_file_system
- name: Kubelet, managed etc hosts
  tests:
  - judges/conformance/test_sig_node_containers.py::test_kubelet_managed_etc_hosts
- name: lease API should be available
  tests:
  - judges/conformance/control_plane/test_objects.py::test_resource_supports_all_verbs
  - judges/conformance/control_plane/test_objects.py::test_watch_reports_changes_of_an_object
- name: Pod Eviction, Toleration limits
  tests:
  - judges/conformance/control_plane/test_taints.py::test_pod_eviction_toleration_limits
- name: Taint, Pod Eviction on taint removal
  tests:
  - judges/conformance/control_plane/test_taints.py::test_taint_pod_eviction_on_taint_removal
- name: Node, resource lifecycle
  tests:
  - judges/conformance/control_plane/test_objects.py::test_resource_supports_all_verbs
- name: In-place Pod Resize, guaranteed pods with multiple containers, net increase
  tests:
  - judges/conformance/test_sig_node_resize.py::test_patch_resizes_containers_in_place
- name: In-place Pod Resize, read and replace endpoints
  tests:
  - judges/conformance/test_sig_node_resize.py::test_in_place_pod_resize_read_and_replace_endpoints
- name: PodTemplate, delete a collection
  tests:
  - judges/conformance/control_plane/test_objects.py::test_resource_supports_all_verbs
- name: PodTemplate lifecycle
  tests:
  - judges/conformance/control_plane/test_objects.py::test_resource_supports_all_verbs
- name: Pods Generation, graceful delete
  tests:
  - judges/conformance/test_sig_node_pods.py::test_a_set_generation_is_ignored_and_a_graceful_deletion_counts
- name: Pods Generation, 500 updates
  tests:
  - judges/conformance/test_sig_node_pods.py::test_pods_generation_500_updates
- name: Pods Generation, updates
  tests:
  - judges/conformance/test_sig_node_pods.py::test_pods_generation_updates
- name: Pods, QOS
  tests:
  - judges/conformance/test_sig_node_pods.py::test_a_pod_has_its_hosts_address
- name: Pods, update
  tests:
  - judges/conformance/test_sig_node_pods.py::test_pods_update
- name: Pods, delete a collection
  tests:
  - judges/conformance/test_sig_node_pods.py::test_pods_delete_a_collection
- name: Pods, assigned hostip
  tests:
  - judges/conformance/test_sig_node_pods.py::test_a_pod_has_its_hosts_address
- name: Pods, patching status
  tests:
  - judges/conformance/test_sig_node_pods.py::test_pods_patching_status
- name: Pods, completes the lifecycle of a Pod and the PodStatus
  tests:
  - judges/conformance/test_sig_node_pods.py::test_pods_completes_the_lifecycle_of_a_pod_and_the_pod_status
- name: Pods, remote command execution over websocket
  tests:
  - judges/conformance/test_sig_node_pods.py::test_pods_remote_command_execution_over_websocket
- name: Pods, prestop hook
  tests:
  - judges/conformance/test_sig_node_hooks.py::test_a_hook_is_called
- name: Pod liveness probe, using http endpoint, failure
  tests:
  - judges/conformance/test_sig_node_probes.py::test_a_container_that_is_not_restarted
- name: Pod liveness probe, using grpc call, success
  tests:
  - judges/conformance/test_sig_node_probes.py::test_a_container_that_is_not_restarted
- name: Pod liveness probe, using local file, no restart
  tests:
  - judges/conformance/test_sig_node_probes.py::test_a_container_that_is_not_restarted
- name: Pod liveness probe, using tcp socket, no restart
  tests:
  - judges/conformance/test_sig_node_probes.py::test_a_container_that_is_not_restarted
- name: Pod liveness probe, using grpc call, failure
  tests:
  - judges/conformance/test_sig_node_probes.py::test_a_container_whose_liveness_probe_fails_is_restarted
- name: Pod liveness probe, using http endpoint, multiple restarts (slow)
  tests:
  - judges/conformance/test_sig_node_probes.py::test_pod_liveness_probe_using_http_endpoint_multiple_restarts_slow
- name: Pod readiness probe, failure
  tests:
  - judges/conformance/test_sig_node_probes.py::test_a_container_that_is_not_restarted
- name: Pod with the deleted RuntimeClass is rejected.
  tests:
  - judges/conformance/test_sig_node_security.py::test_a_runtime_class_that_does_not_exist
- name: Pod with the non-existing RuntimeClass is rejected.
  tests:
  - judges/conformance/test_sig_node_security.py::test_a_runtime_class_that_does_not_exist
- name: Can schedule a pod requesting existing RuntimeClass.
  tests:
  - judges/conformance/test_sig_node_security.py::test_can_schedule_a_pod_requesting_existing_runtime_class
- name: Secrets, pod environment from source
  tests:
  - judges/conformance/test_sig_node_environment.py::test_container_has_the_expected_environment
- name: Secrets, pod environment field
  tests:
  - judges/conformance/test_sig_node_environment.py::test_container_has_the_expected_environment
- name: Secrets, with empty-key
  tests:
  - judges/conformance/control_plane/test_objects.py::test_an_empty_key_is_refused
- name: Security Context, privileged=false.
  tests:
  - judges/conformance/test_sig_node_security.py::test_a_container_is_held_to_its_security_context
- name: Security Context, readOnlyRootFilesystem=false.
  tests:
  - judges/conformance/test_sig_node_security.py::test_a_container_is_held_to_its_security_context
- name: Security Context, test RunAsGroup at container level
  tests:
  - judges/conformance/test_sig_node_security.py::test_a_container_is_held_to_its_security_context
- name: Security Context, test RunAsGroup at pod level
  tests:
  - judges/conformance/test_sig_node_security.py::test_a_container_is_held_to_its_security_context
- name: Security Context, allowPrivilegeEscalation=false.
  tests:
  - judges/conformance/test_sig_node_security.py::test_a_container_is_held_to_its_security_context
- name: Sysctls, reject invalid sysctls
  tests:
  - judges/conformance/test_sig_node_security.py::test_sysctls_reject_invalid_sysctls
- name: Sysctl, test sysctls
  tests:
  - judges/conformance/test_sig_node_security.py::test_a_container_is_held_to_its_security_context
- name: Environment variables, expansion
  tests:
  - judges/conformance/test_sig_node_environment.py::test_container_has_the_expected_environment
- name: Environment variables, command argument expansion
  tests:
  - judges/conformance/test_sig_node_environment.py::test_container_has_the_expected_environment
- name: Environment variables, command expansion
  tests:
  - judges/conformance/test_sig_node_environment.py::test_container_has_the_expected_environment
- name: VolumeSubpathEnvExpansion, subpath expansion
  tests:
  - judges/conformance/test_sig_node_environment.py::test_volume_subpath_env_expansion_subpath_expansion
- name: VolumeSubpathEnvExpansion, subpath test writes
  tests:
  - judges/conformance/test_sig_node_environment.py::test_volume_subpath_env_expansion_subpath_test_writes
- name: VolumeSubpathEnvExpansion, subpath ready from failed state
  tests:
  - judges/conformance/test_sig_node_environment.py::test_volume_subpath_env_expansion_subpath_ready_from_failed_state
- name: CRUD operations for deviceclasses
  tests:
  - judges/conformance/control_plane/test_objects.py::test_resource_supports_all_verbs
- name: CRUD operations for resourceclaims
  tests:
  - judges/conformance/control_plane/test_objects.py::test_resource_supports_all_verbs
- name: CRUD operations for resourceclaimtemplates
  tests:
  - judges/conformance/control_plane/test_objects.py::test_resource_supports_all_verbs
- name: CRUD operations for resoureslices
  tests:
  - judges/conformance/control_plane/test_objects.py::test_resource_supports_all_verbs
- name: ConfigMap, from environment field
  tests:
  - judges/conformance/test_sig_node_environment.py::test_container_has_the_expected_environment
- name: Containers, with arguments
  tests:
  - judges/conformance/test_sig_node_environment.py::test_arguments_are_passed_to_the_entrypoint_of_the_image
- name: DownwardAPI, environment for default CPU and memory limits and requests
  tests:
  - judges/conformance/test_sig_node_environment.py::test_limits_default_to_the_allocatable_resources_of_the_node
- name: DownwardAPI, environment for Pod UID
  tests:
  - judges/conformance/test_sig_node_environment.py::test_addresses_and_names
- name: Kubelet, hostAliases
  tests:
  - judges/conformance/test_sig_node_containers.py::test_host_aliases_are_in_etc_hosts
- name: In-place Pod Resize, burtable pod with multiple containers and various operations
  tests:
  - judges/conformance/test_sig_node_resize.py::test_patch_resizes_containers_in_place
- name: In-place Pod Resize, burstable pod resized with equivalents
  tests:
  - judges/conformance/test_sig_node_resize.py::test_patch_resizes_containers_in_place
- name: In-place Pod Resize, guaranteed pods with multiple containers, net decrease
  tests:
  - judges/conformance/test_sig_node_resize.py::test_patch_resizes_containers_in_place
- name: In-place Pod Resize, guaranteed pods with multiple containers, various operations
  tests:
  - judges/conformance/test_sig_node_resize.py::test_patch_resizes_containers_in_place
- name: PodTemplate, replace
  tests:
  - judges/conformance/control_plane/test_objects.py::test_pod_template_is_replaced
- name: Pods, ActiveDeadlineSeconds
  tests:
  - judges/conformance/control_plane/test_pods.py::test_deadline_that_is_added_ends_a_running_pod
- name: Pods, lifecycle
  tests:
  - judges/conformance/control_plane/test_pods.py::test_watch_follows_a_pod_from_creation_to_graceful_deletion
- name: Pods, service environment variables
  tests:
  - judges/conformance/test_sig_node_environment.py::test_container_has_the_variables_of_existing_services
- name: Pods, logs from websockets
  tests:
  - judges/conformance/test_sig_node_pods.py::test_log_is_read_over_websocket
- name: Pod liveness probe, using http endpoint, restart
  tests:
  - judges/conformance/test_sig_node_probes.py::test_container_is_restarted_once_it_becomes_unhealthy
- name: Pod liveness probe, using local file, restart
  tests:
  - judges/conformance/test_sig_node_probes.py::test_container_is_restarted_once_it_becomes_unhealthy
- name: Pod readiness probe, with initial delay
  tests:
  - judges/conformance/test_sig_node_probes.py::test_pod_is_ready_only_after_the_initial_delay
- name: RuntimeClass Overhead field must be respected.
  tests:
  - judges/conformance/control_plane/test_pods.py::test_pod_gets_the_overhead_of_its_runtime_class
- name: RuntimeClass API
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
- name: Secrets, pod environment from source
  tests:
  - judges/conformance/test_sig_node_environment.py::test_container_has_the_expected_environment
- name: Secret patching
  tests:
  - judges/conformance/control_plane/test_objects.py::test_secret_is_patched_and_deleted_by_label
- name: Security Context, runAsUser=65534
  tests:
  - judges/conformance/test_sig_node_security.py::test_a_container_is_held_to_its_security_context
- name: VolumeSubpathEnvExpansion, subpath with absolute path
  tests:
  - judges/conformance/test_sig_node_environment.py::test_invalid_expanded_sub_path_prevents_the_container
- name: VolumeSubpathEnvExpansion, subpath with backticks
  tests:
  - judges/conformance/test_sig_node_environment.py::test_invalid_expanded_sub_path_prevents_the_container
sig-scheduling:
- name: LimitRange, resources
  tests:
  - judges/conformance/control_plane/test_scheduling.py::test_limit_range_resources
- name: LimitRange, list, patch and delete a LimitRange by collection
  tests:
  - judges/conformance/control_plane/test_scheduling.py::test_limit_range_list_patch_and_delete_a_limit_range_by_collection
- name: Scheduler, node selector not matching
  tests:
  - judges/conformance/control_plane/test_scheduling.py::test_scheduler_node_selector_not_matching
- name: Scheduling, HostPort and Protocol match, HostIPs different but one is default HostIP (0.0.0.0)
  tests:
  - judges/conformance/control_plane/test_scheduling.py::test_a_port_of_all_addresses_is_taken
- name: Pod preemption verification
  tests:
  - judges/conformance/control_plane/test_scheduling.py::test_pod_preemption_verification
- name: Scheduler, Verify PriorityClass endpoints
  tests:
  - judges/conformance/control_plane/test_scheduling.py::test_scheduler_verify_priority_class_endpoints
- name: Scheduler, Basic Preemption
  tests:
  - judges/conformance/control_plane/test_scheduling.py::test_a_more_important_pod_takes_the_place_of_the_least
- name: Scheduler, Preemption for critical pod
  tests:
  - judges/conformance/control_plane/test_scheduling.py::test_scheduler_preemption_for_critical_pod
- name: Verify the DisruptionTarget condition is added to the preempted pod
  tests:
  - judges/conformance/control_plane/test_scheduling.py::test_verify_the_disruption_target_condition_is_added_to_the_preempted_pod
- name: Scheduler, resource limits
  tests:
  - judges/conformance/control_plane/test_scheduling.py::test_pod_that_exceeds_the_free_cpu_is_not_scheduled
- name: Scheduler, node selector matching
  tests:
  - judges/conformance/control_plane/test_scheduling.py::test_pod_runs_on_the_node_that_its_selector_matches
sig-storage:
- name: CSIDriver, lifecycle
  tests:
  - judges/conformance/control_plane/test_objects.py::test_resource_supports_all_verbs
- name: CSIInlineVolumes should support Pods with inline volumes
  tests:
  - judges/conformance/control_plane/test_objects.py::test_csiinline_volumes_should_support_pods_with_inline_volumes
- name: CSINode, lifecycle
  tests:
  - judges/conformance/control_plane/test_objects.py::test_resource_supports_all_verbs
- name: CSIStorageCapacity API
  tests:
  - judges/conformance/control_plane/test_objects.py::test_resource_supports_all_verbs
  - judges/conformance/control_plane/test_objects.py::test_watch_reports_changes_of_an_object
- name: ConfigMap Volume, text data, binary data
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: ConfigMap Volume, create, update and delete
  tests:
  - judges/conformance/test_sig_storage_files.py::test_changes_reach_the_volumes_of_a_pod
- name: ConfigMap Volume, without mapping
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: ConfigMap Volume, without mapping, non-root user
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: ConfigMap Volume, without mapping, volume mode set
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: ConfigMap Volume, with mapping
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: ConfigMap Volume, with mapping, volume mode set
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: ConfigMap Volume, with mapping, non-root user
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: ConfigMap Volume, multiple volume maps
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: ConfigMap Volume, update
  tests:
  - judges/conformance/test_sig_storage_files.py::test_changes_reach_the_volumes_of_a_pod
- name: DownwardAPI volume, CPU limits
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: DownwardAPI volume, memory limits
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: DownwardAPI volume, memory request
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: DownwardAPI volume, pod name
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: DownwardAPI volume, volume mode 0400
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: DownwardAPI volume, file mode 0400
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: DownwardAPI volume, update label
  tests:
  - judges/conformance/test_sig_storage_files.py::test_changed_labels_and_annotations_reach_the_volume
- name: EmptyDir, Shared volumes between containers
  tests:
  - judges/conformance/test_sig_storage_files.py::test_empty_dir_shared_volumes_between_containers
- name: EmptyDir, medium memory, volume mode 0644, non-root user
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: EmptyDir, medium default, volume mode 0666
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: EmptyDir, medium memory, volume mode 0666,, non-root user
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: EmptyDir, medium memory, volume mode 0777, non-root user
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: EmptyDir, medium default, volume mode 0644
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: EmptyDir, medium memory, volume mode 0644
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: EmptyDir, medium default, volume mode 0666
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: EmptyDir, medium memory, volume mode 0666
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: EmptyDir, medium default, volume mode 0777
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: EmptyDir, medium memory, volume mode 0777
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: EmptyDir, medium default, volume mode default
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: EmptyDir, medium memory, volume mode default
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: EmptyDir Wrapper Volume, Secret and ConfigMap volumes, no conflict
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: PersistentVolumes(Claims), lifecycle
  tests:
  - judges/conformance/control_plane/test_objects.py::test_persistent_volumes_claims_lifecycle
- name: Projected Volume, multiple projections
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, ConfigMap, volume mode default
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, ConfigMap, non-root user
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, ConfigMap, mapped
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, ConfigMap, mapped, volume mode 0400
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, ConfigMap, mapped, non-root user
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, ConfigMap, update
  tests:
  - judges/conformance/test_sig_storage_files.py::test_changes_reach_the_volumes_of_a_pod
- name: Projected Volume, DownwardAPI, CPU limits
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, DownwardAPI, CPU request
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, DownwardAPI, memory limits
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, DownwardAPI, CPU limit, node allocatable
  tests:
  - judges/conformance/test_sig_storage_files.py::test_a_limit_that_is_not_set_is_what_the_node_has
- name: Projected Volume, DownwardAPI, memory limit, node allocatable
  tests:
  - judges/conformance/test_sig_storage_files.py::test_a_limit_that_is_not_set_is_what_the_node_has
- name: Projected Volume, DownwardAPI, pod name
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, DownwardAPI, volume mode 0400
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, DownwardAPI, volume mode 0400
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, DownwardAPI, update annotation
  tests:
  - judges/conformance/test_sig_storage_files.py::test_changed_labels_and_annotations_reach_the_volume
- name: Projected Volume, DownwardAPI, update labels
  tests:
  - judges/conformance/test_sig_storage_files.py::test_changed_labels_and_annotations_reach_the_volume
- name: Projected Volume, Secrets, create, update delete
  tests:
  - judges/conformance/test_sig_storage_files.py::test_changes_reach_the_volumes_of_a_pod
- name: Project Volume, Secrets, non-root, custom fsGroup
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, Secrets, volume mode 0400
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, Secrets, mapped
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, Secrets, mapped, multiple paths
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Secrets Volume, create, update and delete
  tests:
  - judges/conformance/test_sig_storage_files.py::test_changes_reach_the_volumes_of_a_pod
- name: Secrets Volume, default
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Secrets Volume, volume mode 0440, fsGroup 1001 and uid 1000
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Secrets Volume, volume mode 0400
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Secrets Volume, mapping
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Secrets Volume, mapping, volume mode 0400
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Secrets Volume, mapping multiple volume paths
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Secrets Volume, immutability
  tests:
  - judges/conformance/control_plane/test_objects.py::test_only_metadata_of_an_immutable_object_changes
- name: StorageClass, lifecycle
  tests:
  - judges/conformance/control_plane/test_objects.py::test_resource_supports_all_verbs
- name: 'SubPath: Reading content from a configmap volume.'
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: 'SubPath: Reading content from a configmap volume.'
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: 'SubPath: Reading content from a downwardAPI volume.'
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: 'SubPath: Reading content from a secret volume.'
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: VolumeAttachment, apply changes to a volumeattachment status
  tests:
  - judges/conformance/control_plane/test_objects.py::test_volume_attachment_apply_changes_to_a_volumeattachment_status
- name: VolumeAttributesClass, lifecycle
  tests:
  - judges/conformance/control_plane/test_objects.py::test_resource_supports_all_verbs
- name: ConfigMap Volume, immutability
  tests:
  - judges/conformance/control_plane/test_objects.py::test_only_metadata_of_an_immutable_object_changes
- name: DownwardAPI volume, CPU request
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: DownwardAPI volume, CPU limit, default node allocatable
  tests:
  - judges/conformance/test_sig_storage_files.py::test_a_limit_that_is_not_set_is_what_the_node_has
- name: DownwardAPI volume, memory limit, default node allocatable
  tests:
  - judges/conformance/test_sig_storage_files.py::test_a_limit_that_is_not_set_is_what_the_node_has
- name: DownwardAPI volume, update annotations
  tests:
  - judges/conformance/test_sig_storage_files.py::test_changed_labels_and_annotations_reach_the_volume
- name: EmptyDir, medium default, volume mode 0644
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: EmptyDir, medium default, volume mode 0777
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: EmptyDir Wrapper Volume, ConfigMap volumes, no race
  tests:
  - judges/conformance/test_sig_storage_files.py::test_pods_mount_many_config_maps_at_the_same_time
- name: PersistentVolumes(Claims), apply changes to a pv/pvc status
  tests:
  - judges/conformance/control_plane/test_objects.py::test_status_of_volumes_and_claims_is_read_patched_and_updated
- name: Projected Volume, ConfigMap, create, update and delete
  tests:
  - judges/conformance/test_sig_storage_files.py::test_changes_reach_the_volumes_of_a_pod
- name: Projected Volume, ConfigMap, volume mode 0400
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, ConfigMap, multiple volume paths
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, DownwardAPI, memory request
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, Secrets, volume mode default
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Projected Volume, Secrets, mapped, volume mode 0400
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: Secrets Volume, volume mode default, secret with same name in different namespace
  tests:
  - judges/conformance/test_sig_storage_files.py::test_pod_mounts_the_secret_of_its_own_namespace
- name: 'SubPath: Reading content from a projected volume.'
  tests:
  - judges/conformance/test_sig_storage_files.py::test_container_has_the_expected_files
- name: VolumeAttachment, lifecycle
  tests:
  - judges/conformance/control_plane/test_lives.py::test_resource_supports_all_verbs
