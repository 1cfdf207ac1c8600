# For each feature gate, requests whose responses depend on it. A request is [METHOD, PATH, BODY], and is not a dry run.
# A PATCH is a merge patch, and HEAD and COUNT stand for a GET of which only the status code or the number of items is
# compared. `collections` abbreviates the start of a path, and has the object into which the body of a POST is merged.
# NAME is the gate's name in lower case.

collections:
  pods:
    - /api/v1/namespaces/differ/pods
    - spec: {containers: [&container {name: a, image: a}]}
  services: [/api/v1/namespaces/differ/services, {spec: {ports: [{port: 80}]}}]
  nodes: [/api/v1/nodes, {}]
  volumeclaims:
    - /api/v1/namespaces/differ/persistentvolumeclaims
    - spec: {accessModes: [ReadWriteOnce], storageClassName: a, resources: {requests: {storage: 1Gi}}}
  deployments:
    - /apis/apps/v1/namespaces/differ/deployments
    - &workload
      spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [*container]}}}
  statefulsets: [/apis/apps/v1/namespaces/differ/statefulsets, *workload]
  jobs:
    - /apis/batch/v1/namespaces/differ/jobs
    - spec: {template: {spec: {restartPolicy: Never, containers: [*container]}}}
  autoscalers:
    - /apis/autoscaling/v2/namespaces/differ/horizontalpodautoscalers
    - spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}}
  leases: [/apis/coordination.k8s.io/v1/namespaces/differ/leases, {}]
  drivers: [/apis/storage.k8s.io/v1/csidrivers, {}]
  deviceclasses: [/apis/resource.k8s.io/v1/deviceclasses, {}]
  deviceclaims:
    - /apis/resource.k8s.io/v1/namespaces/differ/resourceclaims
    - spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a}}]}}
  slices:
    - /apis/resource.k8s.io/v1/resourceslices
    - spec: {driver: a.example.com, nodeName: a, pool: {name: a, generation: 1, resourceSliceCount: 1}}

# These gates change no response of the API server. scenarios/long_controller_gates.py compares all but the first.
elsewhere: [KubeletPSI, NominatedNodeNameForExpectation, OrderedNamespaceDeletion, StorageCapacityScoring]

requests:
  AllowParsingUserUIDFromCertAuth:
    - [WHOAMI, /apis/authentication.k8s.io/v1/selfsubjectreviews, {}]  # with a client certificate that has a UID
  AllowUnsafeMalformedObjectDeletion:
    - [POST, nodes, {}]
    - [DELETE, nodes/NAME, {ignoreStoreReadErrorWithClusterBreakingPotential: true, gracePeriodSeconds: 0}]
  ClearingNominatedNodeNameAfterBinding:
    - [POST, pods, {}]
    - [PATCH, pods/NAME/status, {status: {nominatedNodeName: a}}]
    - [POST, pods/NAME/binding, {metadata: {name: NAME}, target: {name: a}}]
    - [GET, pods/NAME, null]
    - [PATCH, pods/NAME/status, {status: {nominatedNodeName: b}}]
  ClusterTrustBundle:
    - [GET, /apis/certificates.k8s.io/v1beta1/clustertrustbundles, null]
  ClusterTrustBundleProjection:
    - [POST, pods, {spec: {volumes: [{name: a, projected: {sources: [{clusterTrustBundle: {name: a, path: a}}]}}]}}]
  ComponentFlagz:
    - [HEAD, /flagz, null]
  ComponentStatusz:
    - [HEAD, /statusz, null]
  ContainerRestartRules:
    - [POST, pods, {spec: {containers: [{<<: *container, restartPolicy: Never, restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [1]}}]}]}}]
  ContainerStopSignals:
    - [POST, pods, {spec: {os: {name: linux}, containers: [{<<: *container, lifecycle: {stopSignal: SIGINT}}]}}]
  CoordinatedLeaderElection:
    - [POST, leases, {spec: {strategy: OldestEmulationVersion, preferredHolder: a}}]
    - [PATCH, leases/NAME, {spec: {strategy: a.example/b}}]
    - [PATCH, leases/NAME, {spec: {strategy: Newest}}]
    - [PATCH, leases/NAME, {spec: {strategy: a/b/c}}]
    - [PATCH, leases/NAME, {spec: {strategy: ""}}]
    - [PATCH, leases/NAME, {spec: {strategy: null}}]
  DeploymentReplicaSetTerminatingReplicas:
    - [POST, deployments, {}]
    - [PATCH, deployments/NAME/status, {status: {terminatingReplicas: 1}}]
  DRAAdminAccess:
    - [POST, deviceclaims, {spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a, adminAccess: true}}]}}}]
  DRAConsumableCapacity:
    - [POST, slices, {spec: {devices: [{name: a, allowMultipleAllocations: true}]}}]
    - [POST, deviceclaims, {spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a, capacity: {requests: {a: "1"}}}}]}}}]
  DRADeviceBindingConditions:
    - [POST, slices, {spec: {devices: [{name: a, bindsToNode: true, bindingConditions: [a], bindingFailureConditions: [b]}]}}]
  DRADeviceTaints:
    - [POST, slices, {spec: {devices: [{name: a, taints: [{key: a, effect: NoSchedule}]}]}}]
    - [POST, deviceclaims, {spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a, tolerations: [{key: a}]}}]}}}]
  DRAExtendedResource:
    - [POST, deviceclasses, {spec: {extendedResourceName: example.com/a}}]
  DRAPartitionableDevices:
    - [POST, slices, {spec: {sharedCounters: [{name: a, counters: {a: {value: "1"}}}]}}]
  DRAPrioritizedList:
    - [POST, deviceclaims, {spec: {devices: {requests: [{name: a, firstAvailable: [{name: b, deviceClassName: a}]}]}}}]
  DRAResourceClaimDeviceStatus:
    - [POST, deviceclaims, {}]
    - [PATCH, deviceclaims/NAME/status, {status: {devices: [&device {driver: a, pool: a, device: a}], allocation: {devices: {results: [{<<: *device, request: a}]}}}}]
  DynamicResourceAllocation:
    - [POST, pods, {spec: {resourceClaims: [{name: a, resourceClaimName: a}], containers: [{<<: *container, resources: {claims: [{name: a}]}}]}}]
  EnvFiles:
    - [POST, pods, {spec: {volumes: [{name: a, emptyDir: {}}], containers: [{<<: *container, env: [{name: A, valueFrom: {fileKeyRef: {volumeName: a, path: a, key: A}}}]}]}}]
  HostnameOverride:
    - [POST, pods, {spec: {hostnameOverride: a}}]
  HPAConfigurableTolerance:
    - [POST, autoscalers, {spec: {behavior: {scaleUp: {tolerance: 50m}}}}]
  HPAScaleToZero:
    - [POST, autoscalers, {spec: {minReplicas: 0, metrics: [{type: External, external: {metric: {name: a}, target: {type: Value, value: "1"}}}]}}]
  ImageVolume:
    - [POST, pods, {spec: {volumes: [{name: a, image: {reference: a}}], containers: [{<<: *container, volumeMounts: [{name: a, mountPath: /a}]}]}}]
  InPlacePodVerticalScaling:
    - [POST, pods, {spec: {containers: [{<<: *container, resources: {requests: {cpu: "1"}}, resizePolicy: &policy [{resourceName: cpu, restartPolicy: NotRequired}]}], automountServiceAccountToken: false}}]
    - [PATCH, pods/NAME/resize, {spec: {containers: [{<<: *container, resources: {requests: {cpu: "2"}}, resizePolicy: *policy}]}}]
  JobManagedBy:
    - [POST, jobs, {spec: {managedBy: example.com/a}}]
    - [PATCH, jobs/NAME/status, {status: {completionTime: "2020-01-01T00:00:00Z"}}]
  MatchLabelKeysInPodTopologySpreadSelectorMerge:
    - [POST, pods, {metadata: {labels: {a: b}}, spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: a, whenUnsatisfiable: DoNotSchedule, labelSelector: {}, matchLabelKeys: [a]}]}}]
  MaxUnavailableStatefulSet:
    - [POST, statefulsets, {spec: {updateStrategy: {rollingUpdate: {maxUnavailable: 2}}}}]
  MultiCIDRServiceAllocator:
    - [HEAD, /apis/networking.k8s.io/v1/servicecidrs, null]
    - [HEAD, /apis/networking.k8s.io/v1beta1/servicecidrs, null]
  MutableCSINodeAllocatableCount:
    - [POST, drivers, {spec: {nodeAllocatableUpdatePeriodSeconds: 10}}]
  MutatingAdmissionPolicy:
    - [GET, /apis/admissionregistration.k8s.io/v1beta1/mutatingadmissionpolicies, null]
  PodLevelResources:
    - [POST, pods, {spec: {resources: {limits: {cpu: "1", memory: 1Gi}}}}]
  PodLifecycleSleepActionAllowZero:
    - [POST, pods, {spec: {containers: [{<<: *container, lifecycle: {preStop: {sleep: {seconds: 0}}}}]}}]
  PodObservedGenerationTracking:
    - [POST, pods, {}]
    - [PATCH, pods/NAME/status, {status: {observedGeneration: 1, conditions: [{type: a, status: "True", observedGeneration: 1}]}}]
  PodTopologyLabelsAdmission:  # the Node is a fixture, so that the admission plugin's cache has it
    - [POST, pods, {spec: {nodeName: zoned}}]
  PreferSameTrafficDistribution:
    - [POST, services, {spec: {trafficDistribution: PreferSameNode}}]
  ProcMountType:
    - [POST, pods, {spec: {hostUsers: false, containers: [{<<: *container, securityContext: {procMount: Unmasked}}]}}]
  RelaxedDNSSearchValidation:
    - [POST, pods, {spec: {dnsConfig: {searches: [_a.example.com, .]}}}]
  RelaxedServiceNameValidation:
    - [POST, services, {metadata: {name: 1a}}]
  ResourceHealthStatus:
    - [POST, pods, {spec: {containers: [{<<: *container, resources: {limits: {example.com/a: "1"}}}]}}]
    - [PATCH, pods/NAME/status, {status: {containerStatuses: [{<<: *container, allocatedResourcesStatus: [{name: example.com/a, resources: [{resourceID: a, health: Healthy}]}]}]}}]
  StrictIPCIDRValidation:
    - [POST, services, {spec: {externalIPs: [010.0.0.1]}}]
    - [POST, nodes, {spec: {podCIDRs: [10.0.0.1/24]}}]
  SupplementalGroupsPolicy:
    - [POST, pods, {spec: {securityContext: {supplementalGroupsPolicy: Strict}}}]
  TokenRequestServiceAccountUIDValidation:
    - [POST, /api/v1/namespaces/differ/serviceaccounts/default/token, {metadata: {uid: other}, spec: {audiences: [a]}}]
  UserNamespacesSupport:
    - [POST, pods, {spec: {hostUsers: false}}]
  VolumeAttributesClass:
    - [POST, volumeclaims, {spec: {volumeAttributesClassName: a}}]
  WatchList:
    - [HEAD, "drivers?watch=true&sendInitialEvents=false&resourceVersionMatch=NotOlderThan&resourceVersion=0&timeoutSeconds=1", null]
  APIServerIdentity:  # last, because the servers create their Leases in the background
    - [COUNT, "/apis/coordination.k8s.io/v1/leases?labelSelector=apiserver.kubernetes.io/identity", null]
