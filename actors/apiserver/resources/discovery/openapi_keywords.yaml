# Schema keywords that kube-apiserver publishes and that openapi.txt.gz lacks.
# A field is written as GROUP.Type.field. An enum of a list or map applies to its items.
enums:
- fields: [admissionregistration.MatchResources.matchPolicy, admissionregistration.MutatingWebhook.matchPolicy,
    admissionregistration.ValidatingWebhook.matchPolicy]
  values: [Equivalent, Exact]
- fields: [admissionregistration.MutatingAdmissionPolicySpec.failurePolicy,
    admissionregistration.MutatingWebhook.failurePolicy,
    admissionregistration.ValidatingAdmissionPolicySpec.failurePolicy,
    admissionregistration.ValidatingWebhook.failurePolicy]
  values: [Fail, Ignore]
- fields: [admissionregistration.MutatingAdmissionPolicySpec.reinvocationPolicy]
  values: [IfNeeded, Never]
- fields: [admissionregistration.MutatingWebhook.sideEffects, admissionregistration.ValidatingWebhook.sideEffects]
  values: [None, NoneOnDryRun, Some, Unknown]
- fields: [admissionregistration.Mutation.patchType]
  values: [ApplyConfiguration, JSONPatch]
- fields: [admissionregistration.NamedRuleWithOperations.operations,
    admissionregistration.RuleWithOperations.operations]
  values: ["*", CONNECT, CREATE, DELETE, UPDATE]
- fields: [admissionregistration.ValidatingAdmissionPolicyBindingSpec.validationActions]
  values: [Audit, Deny, Warn]
- fields: [apiextensions.ValidationRule.reason]
  values: [FieldValueDuplicate, FieldValueForbidden, FieldValueInvalid, FieldValueRequired]
- fields: [apps.DaemonSetUpdateStrategy.type, apps.StatefulSetUpdateStrategy.type]
  values: [OnDelete, RollingUpdate]
- fields: [apps.DeploymentStrategy.type]
  values: [Recreate, RollingUpdate]
- fields: [apps.StatefulSetSpec.podManagementPolicy]
  values: [OrderedReady, Parallel]
- fields: [batch.CronJobSpec.concurrencyPolicy]
  values: [Allow, Forbid, Replace]
- fields: [batch.JobSpec.completionMode]
  values: [Indexed, NonIndexed]
- fields: [batch.JobSpec.podReplacementPolicy]
  values: [Failed, TerminatingOrFailed]
- fields: [batch.PodFailurePolicyOnExitCodesRequirement.operator]
  values: [In, NotIn]
- fields: [batch.PodFailurePolicyRule.action]
  values: [Count, FailIndex, FailJob, Ignore]
- fields: [certificates.CertificateSigningRequestSpec.usages]
  values: [any, cert sign, client auth, code signing, content commitment, crl sign, data encipherment, decipher only,
    digital signature, email protection, encipher only, ipsec end system, ipsec tunnel, ipsec user, key agreement,
    key encipherment, microsoft sgc, netscape sgc, ocsp signing, s/mime, server auth, signing, timestamping]
- fields: [core.AppArmorProfile.type, core.SeccompProfile.type]
  values: [Localhost, RuntimeDefault, Unconfined]
- fields: [core.AzureDiskVolumeSource.cachingMode]
  values: [None, ReadOnly, ReadWrite]
- fields: [core.AzureDiskVolumeSource.kind]
  values: [Dedicated, Managed, Shared]
- fields: [core.Container.imagePullPolicy, core.EphemeralContainer.imagePullPolicy, core.ImageVolumeSource.pullPolicy]
  values: [Always, IfNotPresent, Never]
- fields: [core.Container.terminationMessagePolicy, core.EphemeralContainer.terminationMessagePolicy]
  values: [FallbackToLogsOnError, File]
- fields: [core.ContainerPort.protocol, core.EndpointPort.protocol, core.PortStatus.protocol,
    core.ServicePort.protocol, discovery.EndpointPort.protocol, networking.IngressPortStatus.protocol,
    networking.NetworkPolicyPort.protocol]
  values: [SCTP, TCP, UDP]
- fields: [core.ContainerStatus.stopSignal, core.Lifecycle.stopSignal]
  values: [SIGABRT, SIGALRM, SIGBUS, SIGCHLD, SIGCLD, SIGCONT, SIGFPE, SIGHUP, SIGILL, SIGINT, SIGIO, SIGIOT, SIGKILL,
    SIGPIPE, SIGPOLL, SIGPROF, SIGPWR, SIGQUIT, SIGRTMAX, SIGRTMAX-1, SIGRTMAX-10, SIGRTMAX-11, SIGRTMAX-12,
    SIGRTMAX-13, SIGRTMAX-14, SIGRTMAX-2, SIGRTMAX-3, SIGRTMAX-4, SIGRTMAX-5, SIGRTMAX-6, SIGRTMAX-7, SIGRTMAX-8,
    SIGRTMAX-9, SIGRTMIN, SIGRTMIN+1, SIGRTMIN+10, SIGRTMIN+11, SIGRTMIN+12, SIGRTMIN+13, SIGRTMIN+14, SIGRTMIN+15,
    SIGRTMIN+2, SIGRTMIN+3, SIGRTMIN+4, SIGRTMIN+5, SIGRTMIN+6, SIGRTMIN+7, SIGRTMIN+8, SIGRTMIN+9, SIGSEGV,
    SIGSTKFLT, SIGSTOP, SIGSYS, SIGTERM, SIGTRAP, SIGTSTP, SIGTTIN, SIGTTOU, SIGURG, SIGUSR1, SIGUSR2, SIGVTALRM,
    SIGWINCH, SIGXCPU, SIGXFSZ]
- fields: [core.HTTPGetAction.scheme]
  values: [HTTP, HTTPS]
- fields: [core.HostPathVolumeSource.type]
  values: ["", BlockDevice, CharDevice, Directory, DirectoryOrCreate, File, FileOrCreate, Socket]
- fields: [core.ModifyVolumeStatus.status]
  values: [InProgress, Infeasible, Pending]
- fields: [core.NamespaceStatus.phase]
  values: [Active, Terminating]
- fields: [core.NodeSelectorRequirement.operator]
  values: [DoesNotExist, Exists, Gt, In, Lt, NotIn]
- fields: [core.NodeStatus.phase]
  values: [Pending, Running, Terminated]
- fields: [core.PersistentVolumeClaimSpec.accessModes, core.PersistentVolumeClaimStatus.accessModes,
    core.PersistentVolumeSpec.accessModes]
  values: [ReadOnlyMany, ReadWriteMany, ReadWriteOnce, ReadWriteOncePod]
- fields: [core.PersistentVolumeClaimSpec.volumeMode, core.PersistentVolumeSpec.volumeMode]
  values: [Block, Filesystem]
- fields: [core.PersistentVolumeClaimStatus.allocatedResourceStatuses]
  values: [ControllerResizeInProgress, ControllerResizeInfeasible, NodeResizeInProgress, NodeResizeInfeasible,
    NodeResizePending]
- fields: [core.PersistentVolumeClaimStatus.phase]
  values: [Bound, Lost, Pending]
- fields: [core.PersistentVolumeSpec.persistentVolumeReclaimPolicy, storage.StorageClass.reclaimPolicy]
  values: [Delete, Recycle, Retain]
- fields: [core.PersistentVolumeStatus.phase]
  values: [Available, Bound, Failed, Pending, Released]
- fields: [core.PodSecurityContext.fsGroupChangePolicy]
  values: [Always, OnRootMismatch]
- fields: [core.PodSecurityContext.supplementalGroupsPolicy]
  values: [Merge, Strict]
- fields: [core.PodSpec.dnsPolicy]
  values: [ClusterFirst, ClusterFirstWithHostNet, Default, None]
- fields: [core.PodSpec.preemptionPolicy, scheduling.PriorityClass.preemptionPolicy]
  values: [Never, PreemptLowerPriority]
- fields: [core.PodSpec.restartPolicy]
  values: [Always, Never, OnFailure]
- fields: [core.PodStatus.phase]
  values: [Failed, Pending, Running, Succeeded, Unknown]
- fields: [core.PodStatus.qosClass]
  values: [BestEffort, Burstable, Guaranteed]
- fields: [core.ResourceQuotaSpec.scopes, core.ScopedResourceSelectorRequirement.scopeName]
  values: [BestEffort, CrossNamespacePodAffinity, NotBestEffort, NotTerminating, PriorityClass, Terminating,
    VolumeAttributesClass]
- fields: [core.ScopedResourceSelectorRequirement.operator]
  values: [DoesNotExist, Exists, In, NotIn]
- fields: [core.SecurityContext.procMount]
  values: [Default, Unmasked]
- fields: [core.ServiceSpec.externalTrafficPolicy, core.ServiceSpec.internalTrafficPolicy]
  values: [Cluster, Local]
- fields: [core.ServiceSpec.ipFamilies]
  values: ["", IPv4, IPv6]
- fields: [core.ServiceSpec.ipFamilyPolicy]
  values: [PreferDualStack, RequireDualStack, SingleStack]
- fields: [core.ServiceSpec.sessionAffinity]
  values: [ClientIP, None]
- fields: [core.ServiceSpec.type]
  values: [ClusterIP, ExternalName, LoadBalancer, NodePort]
- fields: [core.Taint.effect, core.Toleration.effect]
  values: [NoExecute, NoSchedule, PreferNoSchedule]
- fields: [core.Toleration.operator]
  values: [Equal, Exists, Gt, Lt]
- fields: [core.TopologySpreadConstraint.nodeAffinityPolicy, core.TopologySpreadConstraint.nodeTaintsPolicy]
  values: [Honor, Ignore]
- fields: [core.TopologySpreadConstraint.whenUnsatisfiable]
  values: [DoNotSchedule, ScheduleAnyway]
- fields: [core.VolumeMount.mountPropagation]
  values: [Bidirectional, HostToContainer, None]
- fields: [discovery.EndpointSlice.addressType]
  values: [FQDN, IPv4, IPv6]
- fields: [networking.HTTPIngressPath.pathType]
  values: [Exact, ImplementationSpecific, Prefix]
- fields: [networking.NetworkPolicySpec.policyTypes]
  values: [Egress, Ingress]
- fields: [policy.PodDisruptionBudgetSpec.unhealthyPodEvictionPolicy]
  values: [AlwaysAllow, IfHealthyBudget]
- fields: [resource.DeviceTaint.effect]
  values: [NoExecute, NoSchedule, None]
- fields: [resource.DeviceToleration.effect]
  values: [NoExecute, NoSchedule]
- fields: [resource.DeviceToleration.operator]
  values: [Equal, Exists]
- fields: [storage.StorageClass.volumeBindingMode]
  values: [Immediate, WaitForFirstConsumer]
defaults:  # only in OpenAPI v3
  core.AzureDiskVolumeSource.cachingMode: ReadWrite
  core.AzureDiskVolumeSource.fsType: ext4
  core.AzureDiskVolumeSource.kind: Shared
  core.ContainerPort.protocol: TCP
  core.ISCSIPersistentVolumeSource.iscsiInterface: default
  core.ISCSIVolumeSource.iscsiInterface: default
  core.RBDPersistentVolumeSource.keyring: /etc/ceph/keyring
  core.RBDPersistentVolumeSource.pool: rbd
  core.RBDPersistentVolumeSource.user: admin
  core.RBDVolumeSource.keyring: /etc/ceph/keyring
  core.RBDVolumeSource.pool: rbd
  core.RBDVolumeSource.user: admin
  core.ReplicationControllerSpec.replicas: 1
  core.ScaleIOPersistentVolumeSource.fsType: xfs
  core.ScaleIOPersistentVolumeSource.storageMode: ThinProvisioned
  core.ScaleIOVolumeSource.fsType: xfs
  core.ScaleIOVolumeSource.storageMode: ThinProvisioned
  core.ServicePort.protocol: TCP
  resource.DeviceToleration.operator: Equal
