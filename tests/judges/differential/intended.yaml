# The reviewed list of intended differences between Kubus and the reference, at the same Kubernetes version.
# If Kubernetes rejects a request that operators send in production, Kubus rejects it too, even if that is an upstream bug.
#
#   id        a unique name, by which a test can refer to the entry
#   suite     the comparison that observes the difference: api, scenarios or node
#   reason    upstream-bug (Kubus does not share the bug)
#   summary   one sentence for users about what Kubus does
#   evidence  the feature gate or the upstream source file in which the reason was checked
#   patterns  regular expressions, searched in the suite's description of a difference

# API server. A difference is described as "CLASS KIND VERB CHANGE => DETAIL"; see api/comparison.py.

- id: custom-resource-numbers
  suite: api
  reason: upstream-bug
  summary: Custom resource validation rejects an integer that violates a fractional constraint, such as 1 for a `minimum` of 1.5. If an update sends the value 2.0 again, the field does not count as changed.
  evidence: "`MinimumNativeType` in kube-openapi's `pkg/validation/validate/values.go` converts to the type of the value"
  patterns:
    - '^b (Schema|Value) .*(greater than or equal to 1\.5|Unsupported value: (1|1\.5): supported values: ("a", |"null", )*"1(\.5)?")'
    - '^. Value .* <- .*(2\.0.* after .*\b2\b| after .*2\.0)'

- id: custom-resource-types
  suite: api
  reason: upstream-bug
  summary: A custom resource field of type `string` rejects an array, even if the field has a `format`.
  evidence: kube-openapi's `pkg/validation/validate/type.go`
  patterns: ['^b (Schema|Value) .*"format".*must be of type string: "array"']

- id: node-port-range-in-dry-run
  suite: api
  reason: upstream-bug
  summary: A dry run rejects a node port outside the configured range, as the same request does without `dryRun`.
  evidence: "`pkg/registry/core/service/portallocator/operation.go`"
  patterns: ['^b Service .*provided port is not in the valid range']

- id: api-server-panics
  suite: api
  reason: upstream-bug
  summary: Requests that cause a panic in kube-apiserver get a regular response from Kubus.
  evidence: kube-apiserver 1.34.3 logs a panic and closes the connection
  patterns: ['\| \(599, ', '=> .*RemoteDisconnected']

- id: client-errors-are-not-500
  suite: api
  reason: upstream-bug
  summary: An invalid patch, Binding, Eviction or `resourceVersion` gets a 4xx status instead of 500.
  evidence: kube-apiserver 1.34.3 responds to these client errors with 500
  patterns: ['^[ef] .*\| \(500, ']

- id: integer-overflow-in-patches
  suite: api
  reason: upstream-bug
  summary: If a number in a strategic merge patch or an apply overflows a 32-bit field, the request is rejected. The number is not truncated.
  evidence: kube-apiserver 1.34.3 stores 4294967297 as 1
  patterns: ['^[be] \w+ (strategic-merge|apply\S*) .*\b(2147483648|4294967297|9223372036854775807)\b']

- id: canonical-quantities
  suite: api
  reason: upstream-bug
  summary: Quantities are always stored in canonical form, so `+1` becomes `1`.
  evidence: kube-apiserver 1.34.3 keeps the sign, although the API reference says that the sign is omitted
  patterns: ['^[dm] .* = .*"\+1".* => ']

- id: table-cells
  suite: api
  reason: upstream-bug
  summary: "`kubectl get` shows the age of IPAddresses. It also shows the parameter selector of an admission policy binding in selector syntax."
  evidence: kube-apiserver 1.34.3 sends the age as a cell without a column, and the selector as a dump of a Go struct
  patterns: ['^[dz] IPAddress .*columnDefinitions\[2]', '^d ValidatingAdmissionPolicyBinding .*&LabelSelector\{']

- id: daemon-set-generation-annotation
  suite: api
  reason: upstream-bug
  summary: The annotation `deprecated.daemonset.template.generation` appears in Table responses. `managedFields` does not assign the annotation to the client that created the DaemonSet.
  evidence: kube-apiserver 1.34.3 adds and removes the annotation when it converts between its internal and external forms
  patterns: ['^[dmz] DaemonSet .* => \S*(rows\[\d+]\.object|managedFields)\S*deprecated\.daemonset\.template\.generation']

- id: unnamed-secret-references
  suite: api
  reason: upstream-bug
  summary: A ServiceAccount keeps its `managedFields` when an entry of `secrets` has no name.
  evidence: kube-apiserver 1.34.3 fails to compute `managedFields` and drops all its entries
  patterns: ['^m ServiceAccount \S+ secrets.* => \S*managedFields.*\| .<absent>.$']

- id: watch-as-metadata-list
  suite: api
  reason: upstream-bug
  summary: A watch that accepts `PartialObjectMetadataList` receives `PartialObjectMetadata` events.
  evidence: kube-apiserver 1.34.3 responds with 200 and closes the stream at the first event
  patterns: ['^[dmz] \w+ watch .*as=PartialObjectMetadataList']

- id: limit-range-ratio-overflow
  suite: api
  reason: upstream-bug
  summary: A LimitRange can combine `maxLimitRequestRatio` with a maximum that does not fit in 64 bits.
  evidence: kube-apiserver 1.34.3 computes max/min = 0 for a maximum of `100E`
  patterns: ['^a LimitRange .*greater than max/min = 0\.000000']

- id: endpoint-slice-port-range
  suite: api
  reason: upstream-bug
  summary: An EndpointSlice with a port outside 0 to 65535 is rejected.
  evidence: kube-apiserver 1.34.3 stores any 32-bit number
  patterns: ['^[be] EndpointSlice .*ports\[\d+]\.port: Invalid value: -?\d+: must be between']

# Controllers and scheduler. A difference is described as "KIND/NAME PATH: kubus=VALUE reference=VALUE"; see
# scenarios/snapshot.py. The generators avoid the entries that have no patterns.

- id: job-active-during-backoff
  suite: scenarios
  reason: upstream-bug
  summary: While a Job waits to replace a failed Pod, `status.active` still counts its other Pods.
  evidence: "`manageJob` in `pkg/controller/job/job_controller.go` returns 0; corrected by kubernetes/kubernetes#139457"

- id: revision-during-deletion
  suite: scenarios
  reason: upstream-bug
  summary: A StatefulSet in foreground deletion does not recreate a ControllerRevision that the garbage collector has deleted.
  evidence: "`performUpdate` in `pkg/controller/statefulset/stateful_set_control.go` checks for deletion too late"
  patterns: ['^ControllerRevision/\S+: only in reference, owned by a terminating StatefulSet$']

- id: rollout-after-scale-down
  suite: scenarios
  reason: upstream-bug
  summary: A rolling update does not count Pods as available if their ReplicaSet has just been scaled down.
  evidence: "`reconcileOldReplicaSets` in `pkg/controller/deployment/rolling.go` uses a `status.availableReplicas` that can exceed `spec.replicas`"

- id: recreate-after-finished-pod
  suite: scenarios
  reason: upstream-bug
  summary: A Deployment with the `Recreate` strategy proceeds as soon as its old Pods have finished, even if they still exist.
  evidence: "`pkg/controller/deployment/deployment_controller.go` queues the Deployment when a Pod is deleted, but not when it finishes"

- id: pruning-after-scale-up
  suite: scenarios
  reason: upstream-bug
  summary: A paused Deployment does not delete an old ReplicaSet that it has just scaled up from zero.
  evidence: "`sync` in `pkg/controller/deployment/sync.go` prunes the history with the replica counts from before the scaling"

- id: outdated-desired-replicas
  suite: scenarios
  reason: upstream-bug
  summary: If a Deployment's only active ReplicaSet has the right size but an outdated `desired-replicas` annotation, the rollout still proceeds.
  evidence: "`scale` in `pkg/controller/deployment/sync.go` returns without updating the annotation, so the controller treats every later sync as a scaling event"

- id: revision-without-partition
  suite: scenarios
  reason: upstream-bug
  summary: A StatefulSet without `rollingUpdate.partition` never uses the old revision to re-create a Pod that it is updating.
  evidence: "`newVersionedStatefulSetPod` in `pkg/controller/statefulset/stateful_set_utils.go` uses `status.currentReplicas` from a cache that can be stale"

- id: stateful-set-after-stale-claim
  suite: scenarios
  reason: upstream-bug
  summary: If a PersistentVolumeClaim is deleted together with its Pod, the StatefulSet creates the next Pod as soon as the claim is gone.
  evidence: "`processReplica` in `pkg/controller/statefulset/stateful_set_control.go` stops without a retry"

- id: stateful-set-claim-of-predecessor
  suite: scenarios
  reason: upstream-bug
  summary: A re-created StatefulSet does not start a Pod on a PersistentVolumeClaim that is about to be deleted together with the previous StatefulSet.
  evidence: "`PodClaimIsStale` in `pkg/controller/statefulset/stateful_pod_control.go` checks only references to Pods"

- id: dependent-of-deleting-owner
  suite: scenarios
  reason: upstream-bug
  summary: During the foreground deletion of an owner, a dependent can be added or can lose another of its owners. The garbage collector also processes such a dependent.
  evidence: "`pkg/controller/garbagecollector/graph_builder.go` does not queue such a dependent; kube-controller-manager 1.34.3 leaves it unchanged"

- id: endpoint-of-finished-pod
  suite: scenarios
  reason: upstream-bug
  summary: A Pod that finishes while it is not ready is removed from its endpoints at once.
  evidence: "`podEndpointsChanged` in `k8s.io/endpointslice/util/controller_utils.go` ignores the phase"

- id: budget-after-relabeling
  suite: scenarios
  reason: upstream-bug
  summary: A PodDisruptionBudget stops counting a Pod as soon as the Pod's labels no longer match.
  evidence: "`updatePod` in `pkg/controller/disruption/disruption.go` considers only the new labels"

- id: budget-after-scaling
  suite: scenarios
  reason: upstream-bug
  summary: A PodDisruptionBudget follows the replica count of its Pods' controller even if no Pod changes.
  evidence: "`NewDisruptionControllerInternal` in `pkg/controller/disruption/disruption.go` handles events only of Pods and budgets"

- id: quota-after-resize
  suite: scenarios
  reason: upstream-bug
  summary: A ResourceQuota's usage falls as soon as a Pod that has not started is resized down.
  evidence: "`DefaultUpdateFilter` in `pkg/quota/v1/install` considers only the container statuses"

- id: daemon-set-status-after-taint
  suite: scenarios
  reason: upstream-bug
  summary: A DaemonSet's status is updated as soon as a `NoSchedule` taint changes on a Node that runs its Pod.
  evidence: "`syncNodeUpdate` in `pkg/controller/daemon/daemon_controller.go` does not queue the DaemonSet"

- id: score-of-pod-level-requests
  suite: scenarios
  reason: upstream-bug
  summary: The scheduler counts Pod-level requests when it scores Nodes, as it does when it filters them.
  evidence: "`NewFit` in `pkg/scheduler/framework/plugins/noderesources/fit.go` enables Pod-level requests only for the filter"

- id: retry-after-anti-affine-pod
  suite: scenarios
  reason: upstream-bug
  summary: If another Pod's anti-affinity keeps a Pod pending, the scheduler retries the pending Pod as soon as the other Pod is deleted.
  evidence: "`isSchedulableAfterPodChange` in `pkg/scheduler/framework/plugins/interpodaffinity/plugin.go` checks only the pending Pod's terms"

- id: anti-affinity-of-nominated-pod
  suite: scenarios
  reason: upstream-bug
  summary: The anti-affinity of a nominated Pod keeps other Pods off the nominated node, even if those Pods have no affinity terms.
  evidence: "`PreFilter` in `pkg/scheduler/framework/plugins/interpodaffinity/filtering.go` skips the filter for such Pods"

- id: failure-of-a-later-claim
  suite: scenarios
  reason: upstream-bug
  summary: A Pod is rescheduled as soon as provisioning fails for any of its claims.
  evidence: "`checkBindings` in `pkg/scheduler/framework/plugins/volumebinding/binder.go` stops at an unbound claim"

- id: reserved-volume-without-access-mode
  suite: scenarios
  reason: upstream-bug
  summary: If a volume is reserved for a claim but lacks the claim's access modes, it can never be bound. The scheduler does not choose such a volume.
  evidence: "`FindMatchingVolume` in `k8s.io/component-helpers/storage/volume/pv_helpers.go` returns a reserved volume without checking its access modes"

# Nodes. A difference is described as "STAGE: only in SIDE: FACT", followed by the situation of the container or Pod
# in parentheses; see `is_intended` in node/campaign.py.

- id: last-state-of-removed-container
  suite: node
  reason: upstream-bug
  summary: A container that has restarted keeps its `lastState`.
  evidence: "`convertToAPIContainerStatuses` in `pkg/kubelet/kubelet_pods.go` needs the container's previous instance. That instance is removed when the next instance exits, and sometimes while the next instance starts"
  patterns: ['only in kubus: status\.\w+\[\d+]\.lastState\..* [(]exited after a restart[)]']

- id: address-of-finished-pod
  suite: node
  reason: upstream-bug
  summary: A finished Pod keeps its `podIP`, even when its kubelet restarts.
  evidence: "`getPodIPs` in `pkg/kubelet/pleg/generic.go` takes the address of a stopped sandbox from a cache in memory. The cache also loses the address if the kubelet reads the sandbox while the sandbox stops"
  patterns: ['only in kubus: status\.podIP.* [(]ended without a sandbox for the new kubelet[)]$']

- id: state-of-unstarted-container-after-a-restart
  suite: node
  reason: upstream-bug
  summary: In a Pod that ended during its last init container, the other containers stay `waiting` when the kubelet restarts.
  evidence: "`TerminatePod` in `pkg/kubelet/status/status_manager.go` runs again. If the init container exited with 0 after the stop signal, the function considers the initialization complete, and changes the other containers to `ContainerStatusUnknown`"

- id: restart-count-of-init-containers
  suite: node
  reason: upstream-bug
  summary: Init containers and sidecars keep their restart counts and `lastState` when their Pod gets a new sandbox. The Pod succeeds only after all of them have run in the new sandbox.
  evidence: "`purgeInitContainers` in `pkg/kubelet/kuberuntime/kuberuntime_container.go` removes the containers that hold the counts, and the phase then follows their old statuses"

- id: waiting-sidecar-after-success
  suite: node
  reason: upstream-bug
  summary: If a sidecar has exited with 0 and cannot restart yet, its state is `waiting`. The state gives the reason, such as `CrashLoopBackOff` or a missing image.
  evidence: "`convertToAPIContainerStatuses` in `pkg/kubelet/kubelet_pods.go` assumes that no init container restarts after a success, so the sidecar stays `Completed`"

- id: shortened-grace-period
  suite: node
  reason: upstream-bug
  summary: A second deletion with a shorter grace period shortens a termination that is in progress.
  evidence: "`SyncTerminatingPod` in `pkg/kubelet/kubelet.go` ignores the cancellation of its context"

- id: status-while-a-volume-is-missing
  suite: node
  reason: upstream-bug
  summary: While the ConfigMap or Secret of a volume is missing, the Pod's status still follows changes of its spec. The Pod starts as soon as the ConfigMap or Secret exists.
  evidence: "`SyncPod` in `pkg/kubelet/kubelet.go` blocks in `WaitForAttachAndMount` for two minutes, and the mount's backoff also grows to two minutes"

- id: resize-of-a-waiting-container
  suite: node
  reason: upstream-bug
  summary: A resize changes the Pod's cgroup even if the container is not running, so a resize can help a container that ran out of memory.
  evidence: "`computePodResizeAction` in `pkg/kubelet/kuberuntime/kuberuntime_manager.go` considers only running containers"

- id: smaller-memory-limit-after-a-restart
  suite: node
  reason: upstream-bug
  summary: The memory limit of a container that has restarted can be lowered in place.
  evidence: '`validateMemoryResizeAction` in `pkg/kubelet/kuberuntime/kuberuntime_manager.go` also needs the memory usage of the exited instance, and reports "missing container memory usage"'

- id: lost-sandbox-with-container-restart-policy
  suite: node
  reason: upstream-bug
  summary: "A Pod with `restartPolicy: Never` ends when it loses its sandbox, even if a container has a restart policy of its own."
  evidence: "`computePodActions` in `pkg/kubelet/kuberuntime/kuberuntime_manager.go` creates no new sandbox, but the phase waits forever for that container"

- id: termination-message-of-deleted-pod
  suite: node
  reason: upstream-bug
  summary: With `FallbackToLogsOnError`, a container's termination message comes from its log even if the Pod is being deleted.
  evidence: Kubelet 1.34.3 sometimes removes the log first, and reports "Error on reading termination message from logs"

- id: conditions-of-deleted-pending-pod
  suite: node
  reason: upstream-bug
  summary: A Pod that is deleted while it is pending gets the reason `PodFailed` in its readiness conditions, like other failed Pods.
  evidence: '`TerminatePod` in `pkg/kubelet/status/status_manager.go` changes the phase but not the conditions'
  patterns:
    - '^deleted: only in kubus: status\.conditions\.(Containers)?Ready\.reason = "PodFailed"'
    - '^deleted: only in reference: status\.conditions\.(Containers)?Ready\.(reason = "ContainersNotReady|message = "containers with)'

# Exec and attach. A difference is described as "streams: SIDE CASE: FIELD is VALUE, not VALUE"; see node/long_streams.py.

- id: too-few-spdy-streams
  suite: node
  reason: upstream-bug
  summary: If a client opens fewer SPDY streams than the URL of its exec or attach requests, the session fails after 30 seconds.
  evidence: With kubelet 1.34.3, nothing runs, and the session stays open without an error
  patterns:
    - "^streams: kubus .* [(]lacking.*: (ended is True|status is '(Failure BadRequest|the client did not open .*)', not '')"

- id: too-many-spdy-streams
  suite: node
  reason: upstream-bug
  summary: If a client opens more SPDY streams than the URL of its exec or attach requests, the client still gets the output.
  evidence: With kubelet 1.34.3, a race decides which streams are connected, and the session outlives its command
  patterns:
    - "^streams: kubus .*surplus.*: (std(out|err) is .*, not ''|container is 'received')"
    - "^streams: kubus exec .*surplus.*: (ended is True|container is 'ran .*, not 'ran )"
    - "^streams: kubus attach .*surplus.*: (ended is False|status is '', not 'Success')"

- id: attach-with-the-wrong-tty
  suite: node
  reason: upstream-bug
  summary: An attach works even if its `tty` option differs from that of the container.
  evidence: With kubelet 1.34.3, the attach hangs, loses a stream or fails with an internal error
  patterns:
    - "^streams: .*wrong-tty.*: (std(out|err) is .*, not ''|container is 'received'|code is .*, not 500)"
    - "^streams: .* websocket offer=v5.*wrong-tty.*: (ended is|code is 500|status is '(Success)?', not 'Failure Internal)"

- id: errors-of-the-first-spdy-protocol
  suite: node
  reason: upstream-bug
  summary: A failed command is also reported with the oldest SPDY protocol, `channel.k8s.io`.
  evidence: With kubelet 1.34.3, the client receives nothing on the error stream
  patterns: ["^streams: kubus .* SPDY/3.1 offer=channel.* status is '(command terminated|Internal error).*, not ''"]

- id: websocket-without-stdin
  suite: node
  reason: upstream-bug
  summary: Over WebSocket, an attach or an exec with a terminal returns its output even without stdin.
  evidence: With kubelet 1.34.3, the output is lost unless the protocol is `v5.channel.k8s.io`
  patterns:
    - "^streams: kubus exec .* websocket (?!.*(v5|stdin)).*tty .* stdout is 'OUT ERR', not ''"
    - "^streams: kubus attach (pipes|terminal) websocket (?!.*(v5|stdin)).*: (ended is False|status is '', not 'Success'|std(out|err) is .*, not '')"
