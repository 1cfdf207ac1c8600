# Every recommendation of the CIS Kubernetes Benchmark 1.12. `met` means by default, which the tests in the notes verify.
- numbers: 1.1.1-1.1.8
  recommendation: Permissions of component Pod manifests
  status: not applicable
  notes: Components are processes, not Pods.
- numbers: 1.1.9-1.1.10
  recommendation: Only the owner can access CNI files
  status: met
  notes: 'They are in the data directory: `runtime/supervisor/test_shell.py::test_data_dir_is_locked_by_one_supervisor`'
- numbers: 1.1.11
  recommendation: Permissions of the datastore's directory
  status: met
  notes: '`DATA/actors/state@NODE` has mode 0700: `kubus/cluster/test_own_user.py::test_root_owned_data_dir_is_handed_to_the_user`'
- numbers: 1.1.12
  recommendation: A dedicated user owns the datastore's directory
  status: met
  notes: '`kubus/cluster/test_own_user.py::test_root_owned_data_dir_is_handed_to_the_user`, `runtime/forkserver/test_drop_privileges.py::test_all_root_privileges_are_dropped`'
- numbers: 1.1.13-1.1.14
  recommendation: Permissions of the administrator's kubeconfig
  status: met
  notes: '`kubus/cluster/test_cli.py::test_key_files_are_readable_only_by_their_owner`'
- numbers: 1.1.15-1.1.18
  recommendation: Permissions of scheduler and controller manager kubeconfigs
  status: not applicable
  notes: These components use the bus and have no kubeconfigs.
- numbers: 1.1.19-1.1.21
  recommendation: Permissions of certificates and keys
  status: met
  notes: '`kubus/cluster/test_pki.py::test_prepares_all_files_with_private_keys`, `kubus/cluster/test_pki.py::test_loose_key_mode_is_tightened`'
- numbers: 1.2.1
  recommendation: No anonymous requests
  status: met
  notes: 'Only the health and version endpoints are open: `actors/apiserver/authentication/test_api_auth.py::test_anonymous_sees_health_and_version_only`'
- numbers: 1.2.2
  recommendation: No static token file
  status: met
  notes: 'None exists unless you create `DATA/pki/tokens.csv`: `actors/apiserver/authentication/test_api_auth.py::test_a_static_token_names_user_and_groups`'
- numbers: 1.2.3
  recommendation: DenyServiceExternalIPs admission plugin
  status: by configuration
  notes: '`apiserver.enable_admission_plugins`: `actors/apiserver/admission/plugins/test_settings.py::test_deny_service_external_ips_rejects_new_addresses`'
- numbers: 1.2.4-1.2.5
  recommendation: Mutual authentication with kubelets
  status: met
  notes: 'API servers and kubelets authenticate each other with bus keys: `bus/test_curve.py::test_trusted_key_can_call_and_stream`'
- numbers: 1.2.6-1.2.8
  recommendation: Node and RBAC authorization
  status: met
  notes: '`actors/apiserver/authentication/test_api_auth.py::test_kubelet_reads_only_objects_that_its_pods_reference`,
    `actors/apiserver/resources/bootstrap/test_policy.py::test_roles_are_kubernetes_own`'
- numbers: 1.2.9
  recommendation: EventRateLimit admission plugin
  status: by configuration
  notes: '`actors/apiserver/admission/plugins/test_cases.py::test_events_are_limited_until_their_buckets_refill`'
- numbers: 1.2.10
  recommendation: No AlwaysAdmit admission plugin
  status: not applicable
  notes: The plugin is not implemented.
- numbers: 1.2.11
  recommendation: AlwaysPullImages admission plugin
  status: by configuration
  notes: '`apiserver.enable_admission_plugins`: `actors/apiserver/admission/plugins/test_settings.py::test_images_are_always_pulled`.
    Without it, the kubelet still verifies pull credentials: `actors/kubelet/images/test_pull_records.py::test_image_pulled_with_a_secret_requires_matching_credentials`'
- numbers: 1.2.12
  recommendation: ServiceAccount admission plugin
  status: met
  notes: '`actors/apiserver/authentication/test_api_auth.py::test_token_lives_as_long_as_its_account`'
- numbers: 1.2.13
  recommendation: NamespaceLifecycle admission plugin
  status: met
  notes: '`actors/apiserver/verbs/test_api_verbs.py::test_terminating_namespace_rejects_creates_and_is_removed_when_finalized`'
- numbers: 1.2.14
  recommendation: NodeRestriction admission plugin
  status: met
  notes: '`actors/apiserver/authentication/test_api_auth.py::test_kubelet_writes_only_its_own_objects`'
- numbers: 1.2.15
  recommendation: No profiling
  status: not applicable
  notes: There are no profiling endpoints.
- numbers: 1.2.16-1.2.19
  recommendation: Audit log and its retention
  status: by configuration
  notes: '[`apiserver.audit`](configuration.md#apiserveraudit), with its default retention: `actors/apiserver/monitoring/test_audit.py::test_log_files_rotate_and_excess_backups_are_deleted`'
- numbers: 1.2.20
  recommendation: Request timeout
  status: met
  notes: 'Requests [time out](access.md#request-limits): `actors/apiserver/flowcontrol/test_server_limits.py::test_only_overdue_requests_are_cancelled`'
- numbers: 1.2.21
  recommendation: Deleting a ServiceAccount invalidates its tokens
  status: met
  notes: '`actors/apiserver/authentication/test_api_auth.py::test_token_lives_as_long_as_its_account`'
- numbers: 1.2.22
  recommendation: A dedicated key signs ServiceAccount tokens
  status: met
  notes: '`kubus/cluster/test_pki.py::test_prepares_all_files_with_private_keys`'
- numbers: 1.2.23, 1.2.26
  recommendation: Encrypted connections to the datastore
  status: met
  notes: 'The bus encrypts them: `bus/test_curve.py::test_remote_endpoints_require_keys`. For an external etcd,
    set `state.tls`.'
- numbers: 1.2.24-1.2.25
  recommendation: TLS and a client CA
  status: met
  notes: '`actors/apiserver/authentication/test_api_auth.py::test_a_client_certificate_names_user_and_groups`'
- numbers: 1.2.27-1.2.28
  recommendation: Secrets are encrypted at rest
  status: met
  notes: 'The default is AES-GCM; `apiserver.encryption_provider_config` selects other providers: `actors/apiserver/storage/test_encryption.py::test_secrets_are_stored_encrypted_and_read_as_they_were`'
- numbers: 1.2.29
  recommendation: Strong ciphers only
  status: met
  notes: '`actors/apiserver/http/test_https_server.py::test_only_strong_ciphers_are_accepted`'
- numbers: 1.2.30
  recommendation: No extended lifetime for Pod tokens
  status: by configuration
  notes: '`apiserver.service_account_extend_token_expiration`: `actors/apiserver/authentication/test_tokens.py::test_default_pod_token_lasts_an_hour_if_extension_is_disabled`'
- numbers: 1.3.1
  recommendation: Terminated Pods are garbage collected
  status: met
  notes: 'The threshold is 12,500, as in Kubernetes: `actors/controller_manager/nodes/test_node_lifecycle.py::test_oldest_finished_pods_beyond_threshold_are_deleted`'
- numbers: 1.3.2, 1.4.1
  recommendation: No profiling
  status: not applicable
  notes: There are no profiling endpoints.
- numbers: 1.3.3
  recommendation: A ServiceAccount for each controller
  status: not met
  notes: 'All controllers share one identity with their combined permissions: `actors/apiserver/resources/bootstrap/test_policy.py::test_our_controllers_may_no_more_than_kubernetes_together`'
- numbers: 1.3.4
  recommendation: A token signing key for the controller manager
  status: not applicable
  notes: The API server signs tokens.
- numbers: 1.3.5
  recommendation: Pods receive the CA certificate
  status: met
  notes: '`containers/e2e/test_auth.py::test_service_account_tokens_authenticate`'
- numbers: 1.3.6, 4.2.11
  recommendation: Kubelet serving certificates are rotated
  status: met
  notes: '`kubus/cluster/test_renewal.py::test_certificates_of_a_running_cluster_never_expire`, `containers/e2e/test_machines_page.py::test_control_plane_signs_certificates_for_a_worker`'
- numbers: 1.3.7, 1.4.2
  recommendation: The components listen only locally
  status: by configuration
  notes: 'On a node with an `address`, the controller manager and the scheduler serve metrics to authorized clients
    unless `component_metrics` is false: `kubus/api/test_monitoring.py::test_https_metrics_need_authentication_and_authorization`,
    `kubus/api/test_monitoring.py::test_no_metrics_port_opens_if_disabled_or_unreachable`'
- numbers: 2.1-2.3
  recommendation: TLS and client certificates
  status: met
  notes: 'The etcd API is served only if `state.etcd` is set: `processes/e2e/test_etcdctl.py::test_client_without_a_certificate_is_rejected`'
- numbers: 2.4-2.6
  recommendation: Mutual authentication between members
  status: met
  notes: '`bus/test_curve.py::test_trusted_key_can_call_and_stream`'
- numbers: '2.7'
  recommendation: A dedicated CA
  status: met
  notes: '`DATA/pki/etcd/ca.crt`: `processes/e2e/test_etcdctl.py::test_client_without_a_certificate_is_rejected`'
- numbers: 3.1.1-3.1.3
  recommendation: Users do not authenticate with certificates, ServiceAccount tokens or bootstrap tokens
  status: by configuration
  notes: '`apiserver.oidc` or `apiserver.authentication`: `actors/apiserver/authentication/test_oidc_https.py::test_keys_are_fetched_and_tokens_verified`'
- numbers: 3.2.1-3.2.2
  recommendation: An audit policy covers security events
  status: by configuration
  notes: '`apiserver.audit.policy`: `containers/e2e/test_auth.py::test_audit_log_follows_the_policy`'
- numbers: 4.1.1-4.1.2
  recommendation: Permissions of the kubelet's service file
  status: not applicable
  notes: One systemd unit runs all of Kubus, and it contains no secrets.
- numbers: 4.1.3-4.1.6
  recommendation: Permissions of proxy and kubelet kubeconfigs
  status: not applicable
  notes: These components use the bus and have no kubeconfigs.
- numbers: 4.1.7-4.1.10
  recommendation: Permissions of certificates and configuration
  status: met
  notes: 'They are in the data directory: `runtime/supervisor/test_shell.py::test_data_dir_is_locked_by_one_supervisor`'
- numbers: 4.2.1-4.2.3
  recommendation: Kubelet clients are authenticated and authorized
  status: met
  notes: '`actors/kubelet/server/test_server.py::test_requests_are_authenticated_and_authorized`, `actors/kubelet/server/test_access.py::test_fine_grained_subresource_is_checked_before_proxy`'
- numbers: 4.2.4
  recommendation: No unauthenticated read-only port
  status: met
  notes: '`actors/kubelet/server/test_server.py::test_requests_are_authenticated_and_authorized`'
- numbers: 4.2.5
  recommendation: Idle streams time out
  status: not met
  notes: A stream closes when its peer has been unreachable for 90 s, but not when it is idle.
- numbers: 4.2.6
  recommendation: The kubelet manages iptables chains
  status: not applicable
  notes: Kubus uses nftables.
- numbers: 4.2.7
  recommendation: No hostname override
  status: met
  notes: 'Node names come from the config and are in the certificate: `kubus/cluster/test_machine_bundle.py::test_workers_get_a_certificate_for_their_kubelets`'
- numbers: 4.2.8
  recommendation: The Event rate limit loses no Events
  status: met
  notes: 'The rate limit is the same as in Kubernetes: `kubus/api/client/test_events.py::test_events_wait_for_a_busy_process_but_not_for_ever_and_not_at_its_end`'
- numbers: 4.2.9
  recommendation: The kubelet has a serving certificate
  status: met
  notes: '`kubus/cluster/test_machine_bundle.py::test_workers_get_a_certificate_for_their_kubelets`'
- numbers: 4.2.10
  recommendation: Kubelet client certificates are rotated
  status: not applicable
  notes: Kubelets have no client certificates.
- numbers: 4.2.12
  recommendation: Strong ciphers only
  status: met
  notes: '`actors/apiserver/http/test_https_server.py::test_only_strong_ciphers_are_accepted`'
- numbers: 4.2.13
  recommendation: A PID limit for each Pod
  status: by configuration
  notes: '`podPidsLimit` in a node''s `kubelet` settings: `actors/kubelet/containerd/test_node.py::test_pod_pid_limit_is_set`'
- numbers: 4.2.14
  recommendation: A default seccomp profile
  status: by configuration
  notes: '`seccompDefault` in a node''s `kubelet` settings: `actors/kubelet/pods/kuberuntime/test_specs.py::test_seccomp_default_applies_to_containers_without_a_profile`'
- numbers: 4.3.1
  recommendation: Proxy metrics are available only locally
  status: by configuration
  notes: 'They are served to the cluster''s Pods and nodes unless `component_metrics` is false: `kubus/api/test_monitoring.py::test_plain_metrics_are_only_for_pods_and_nodes`'
- numbers: 5.1.1, 5.1.7
  recommendation: Administrator access is restricted
  status: met
  notes: 'By default, only `system:masters` has it: `actors/apiserver/resources/bootstrap/test_policy.py::test_bindings_are_kubernetes_own`.
    `kubus kubeconfig --user` creates kubeconfigs for other users: `kubus/cluster/test_cli.py::test_user_kubeconfig_identifies_the_user_and_is_not_an_admin`'
- numbers: 5.1.2-5.1.4, 5.1.8-5.1.13
  recommendation: Minimal access to Secrets, wildcards, Pod creation, impersonation, volumes, `nodes/proxy`, CSR
    approval, webhooks and tokens
  status: met
  notes: 'By default, only Kubernetes'' standard roles grant it: `actors/apiserver/resources/bootstrap/test_policy.py::test_roles_are_kubernetes_own`.
    Users cannot grant permissions that they lack: `actors/apiserver/authentication/test_api_auth.py::test_user_cannot_grant_permissions_they_do_not_hold`'
- numbers: 5.1.5-5.1.6
  recommendation: ServiceAccounts and their tokens are used only where needed
  status: by configuration
  notes: 'Set `automountServiceAccountToken`. A namespace''s default ServiceAccount has no permissions: `actors/apiserver/resources/bootstrap/test_policy.py::test_bindings_are_kubernetes_own`'
- numbers: 5.2.1-5.2.12
  recommendation: Pod Security Standards are enforced
  status: by configuration
  notes: 'Use namespace labels, or `apiserver.admission` for the whole cluster: `actors/apiserver/admission/plugins/test_settings.py::test_cluster_wide_pod_security_defaults_apply`,
    `actors/apiserver/admission/plugins/test_pod_security.py::test_baseline_level_reports_violations`, `actors/apiserver/admission/plugins/test_pod_security.py::test_restricted_level_reports_violations`'
- numbers: 5.3.1
  recommendation: NetworkPolicies are enforced
  status: met
  notes: 'The proxy on each node enforces them: `actors/proxy/test_real_policies.py::test_default_deny_allows_only_node_traffic_and_replies`,
    `containers/e2e/test_network_policies.py::test_a_pod_is_isolated_before_its_first_packet`. The network plugin of an external
    containerd (`containerd_socket`) may also enforce them.'
- numbers: 5.3.2
  recommendation: Every namespace has NetworkPolicies
  status: by configuration
  notes: Create NetworkPolicies for your workloads.
- numbers: 5.4.1
  recommendation: Secrets are mounted as files
  status: met
  notes: 'Pods can use them as files or as environment variables: `actors/kubelet/volumes/test_volumes.py::test_config_map_and_secret_data_become_files`'
- numbers: 5.4.2
  recommendation: External secret storage
  status: by configuration
  notes: Configure a KMS in `apiserver.encryption_provider_config`.
- numbers: 5.5.1
  recommendation: ImagePolicyWebhook admission plugin
  status: not met
  notes: The plugin is not implemented. A validating webhook or a ValidatingAdmissionPolicy can reject images.
- numbers: 5.6.1, 5.6.4
  recommendation: Workloads use namespaces other than `default`
  status: by configuration
  notes: Create namespaces for your workloads.
- numbers: 5.6.2-5.6.3
  recommendation: Seccomp profiles and security contexts
  status: by configuration
  notes: 'Use `seccompDefault` and the Pod Security level `restricted`: `actors/apiserver/admission/plugins/test_pod_security.py::test_restricted_level_reports_all_violations_of_a_plain_pod`'
