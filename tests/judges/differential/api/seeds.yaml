# The input of the API comparison (campaign.py).
#   verbs       the relative frequency of each verb on a stored seed; `subresource` updates a subresource such as status
#   protobuf    the share of creations and updates that use Protobuf for the request or the response
#   controlled  kinds whose status the controller manager writes in Kubernetes, and the API server in Kubus
#   conditions  the condition to wait for after a seed is stored, for kinds whose status the API server writes
#   values      the values for fields, by type
#   usual       for each type, a value that is valid in most fields
#   directives  strategic merge patch directives; NAME is the field that a case changes
#   options     the parameters of list, watch, delete and write requests; each case chooses a few
#   parts       fragments that several seeds share
#   fixtures    objects that exist during the whole run
#   seeds       valid objects; each is stored alone and deleted after its cases. `postTo` names a subresource to POST to.
# Lists of several items are not sorted, so that a server that sorts one differs from a server that does not.
# Timestamps are in 2020, so that they differ from those that a server sets. No host named here is contacted.

verbs: {update: 24, subresource: 22, strategic-merge: 11, apply: 8, apply-other: 8, json: 6, merge: 6, table: 5, list: 6,
  delete: 3.5, watch: 0.5}

protobuf: 0.2

controlled: [ServiceCIDR, ValidatingAdmissionPolicy]

conditions: {FlowSchema: Dangling, CustomResourceDefinition: Established, APIService: Available}

values:
  string: ["", a, abc, other, Bogus, "UPPER", "a.b", "a_b", "a b", " a", "-a", "a-", "1a", "123", "0", "-1", "a/b", "a/b/c",
    example.com/x, kubernetes.io/x, "*", "*.example.com", ".", "..", "../a", "/", /abs, "/a/../b", "a//b", "a:b", "a=b", "a%b",
    "é", "a\n", "50%", "200%", 10.1.2.3, 010.1.2.3, 127.0.0.1, 0.0.0.0, 224.0.0.1, "2001:db8::1", "2001:DB8:0::1",
    "::ffff:10.1.2.3", 10.1.0.0/16, 10.1.2.3/16, "2001:db8::/64", None, v1, apps/v1, "https://example.com/a?b", "http://x",
    "system:x", "true", "1h", aaaaaaaaaaaaaaaa, "$repeat 63", "$repeat 64", "$repeat 253", "$repeat 254", "$repeat 1025"]
  integer: [-1, 0, 1, 2, 3, 10, 31, 100, 101, 511, 512, 599, 1001, 30001, 65535, 65536, 86401, 100001, 1000000001,
    2147483647, 2147483648, -2147483648, 4294967297, 9223372036854775807]
  number: [-1, 0, 0.5, 1, 2.0, 1.0e+30]
  boolean: [true, false]
  Quantity: ["0", "-1", "1", 2, 0.5, "100m", "1500m", "0.0001", "1n", "1024Mi", "1.5Gi", "1e3", "1000", "+1", "100E", "1K", "1 Gi", ""]
  IntOrString: [0, -1, 1, 80, 65536, "0", "80", "0%", "50%", "100%", "101%", "-1%", "1.5%", http, "A_b", "a--b", ""]
  date-time: ["2020-05-06T07:08:09Z", "2020-05-06T07:08:09.123456Z", "2020-05-06T07:08:09+02:00", "2019-01-01T00:00:00Z",
    "2020-05-06", "0001-01-01T00:00:00Z", ""]
  byte: ["", "YWJj", "YQ", "e30=", "not base64"]
  wrong: [text, 7, 1.5, true, [], [x], {}, {x: y}]

usual: {string: abc, integer: 1, number: 1, Quantity: "1", IntOrString: 80, date-time: "2020-05-06T07:08:09Z", byte: YWJj}

directives: [{$patch: delete}, {$patch: replace}, {$patch: merge}, {$patch: bogus}, {$retainKeys: [NAME]}, {$retainKeys: [NAME, name, type]},
  {$setElementOrder/NAME: [{name: main}]}, {$deleteFromPrimitiveList/NAME: [example.com/keep, a]}]

options:
  list:
    labelSelector: [app=web, app!=web, app==web, "app in (web,db)", "app notin (web)", app, "!app", "app=", "a b", "n>1",
      "n<x", "app in ()", "app=web,", "/x=y", "app=-"]
    fieldSelector: [metadata.name=seed, metadata.name!=seed, metadata.namespace=differ, metadata.uid=x, x, "a=b=c", "=",
      spec.nodeName=n1, status.phase=Running, status.phase=Active, type=Opaque, type=Normal, reason=Pulled,
      involvedObject.kind=Pod, regarding.kind=Pod, spec.type=NodePort, spec.clusterIP=None, status.replicas=2,
      status.successful=1, spec.unschedulable=true, spec.signerName=x, spec.driver=x, spec.pool.name=p, spec.color=red,
      spec.hostNetwork=false, status.podIP=10.1.2.3, spec.serviceAccountName=default, spec.restartPolicy=Always]
    limit: ["0", "-1", "500", x]
    continue: ["", x, e30]
    resourceVersion: ["", "0", "-1", x]
    resourceVersionMatch: [NotOlderThan, Exact, Bogus]
    sendInitialEvents: ["true", "false"]
    allowWatchBookmarks: ["true", "false"]
    includeObject: [None, Metadata, Object, Bogus]
    timeoutSeconds: ["1", x]
  accept: [application/json, "application/json;as=Table;g=meta.k8s.io;v=v1", "application/json;as=Table;g=meta.k8s.io;v=v1",
    "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"]
  delete:
    gracePeriodSeconds: [-1, 0, 1, 5, 100000]
    propagationPolicy: [Orphan, Background, Foreground, Bogus, ""]
    orphanDependents: [true, false]
    preconditions: [{uid: other}, {resourceVersion: "1"}, {}, {uid: ""}, {resourceVersion: ""}]
    ignoreStoreReadErrorWithClusterBreakingPotential: [false]
  write:
    fieldValidation: [Strict, Warn, Ignore]

parts:
  - &meta {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}
  - &owned
    <<: *meta
    finalizers: [example.com/keep, example.com/hold]
    ownerReferences: [{apiVersion: v1, kind: Node, name: n1, uid: u1, controller: true, blockOwnerDeletion: true},
      {apiVersion: v1, kind: Node, name: m1, uid: t1}]
  - &selector {matchLabels: {app: web}, matchExpressions: [{key: app, operator: In, values: [web, db]}, {key: absent, operator: DoesNotExist}]}
  - &nodes {nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: In, values: [b, a]}, {key: disk, operator: Exists}]}]}
  - &then "2020-01-02T03:04:05Z"
  - &micro "2020-01-02T03:04:05.000006Z"
  - &conditions [{type: Ready, status: "True", reason: Fine, message: fine, lastTransitionTime: *then},
    {type: Degraded, status: "False", reason: Fine, message: fine, lastTransitionTime: *then}]
  - &container {name: main, image: "example.com/web:1", resources: {requests: {cpu: 100m}, limits: {memory: 64Mi}}}
  - &helper {name: helper, image: example.com/helper}
  - &template {metadata: {labels: {app: web}}, spec: {containers: [*container, *helper]}}
  - &once {metadata: {labels: {app: web}}, spec: {restartPolicy: Never, containers: [*container, *helper]}}
  - &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: fast}
  - &ref {apiVersion: v1, kind: Pod, name: web, namespace: differ, uid: u1}
  - &secret {name: s, namespace: differ}
  - &rule {apiGroups: [unused.example.com], apiVersions: [v1], operations: [UPDATE, CREATE], resources: [things, items], scope: "*"}
  - &hook
    name: check.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    timeoutSeconds: 5
    clientConfig: {service: {namespace: differ, name: absent, path: /check, port: 443}}
    rules: [*rule]
    objectSelector: *selector
    matchConditions: [{name: named, expression: "object.metadata.name != 'x'"}]
  - &subjects
    - {kind: ServiceAccount, name: default, namespace: differ}
    - {kind: User, name: ada, apiGroup: rbac.authorization.k8s.io}
    - {kind: Group, name: staff}
  - &access {group: apps, resource: deployments, verb: list, namespace: differ, labelSelector: {requirements: [{key: a, operator: Exists}]}}
  - &devices
    requests:
      - {name: one, exactly: {deviceClassName: gpu, count: 2, selectors: [{cel: {expression: "device.driver == 'gpu.example.com'"}}]}}
      - {name: any, firstAvailable: [{name: big, deviceClassName: gpu}, {name: all, deviceClassName: gpu, allocationMode: All}]}
    constraints: [{requests: [one], matchAttribute: example.com/model}]
    config: [{requests: [one], opaque: {driver: gpu.example.com, parameters: {mode: fast}}}]
  - &widgets
    group: example.com
    scope: Namespaced
    names: {plural: widgets, singular: widget, kind: Widget, shortNames: [wd], categories: [toys]}
    versions:
      - name: v1
        served: true
        storage: true
        subresources: {status: {}, scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}}
        selectableFields: [{jsonPath: .spec.color}]
        additionalPrinterColumns:
          - {name: Color, type: string, jsonPath: .spec.color}
          - {name: Replicas, type: integer, jsonPath: .spec.replicas, priority: 1}
          - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        schema:
          openAPIV3Schema:
            type: object
            required: [spec]
            properties:
              spec:
                type: object
                required: [color]
                x-kubernetes-validations:
                  - {rule: "self.replicas <= self.most", messageExpression: "self.most == 0 ? 'none allowed' : 'too many'", fieldPath: .replicas}
                properties:
                  color: {type: string, enum: [red, green]}
                  replicas: {type: integer, format: int32, minimum: 0, default: 1}
                  most: {type: integer, maximum: 100, exclusiveMaximum: true, default: 10}
                  ratio: {type: number, multipleOf: 0.5, nullable: true}
                  id: {type: string, maxLength: 20, pattern: "^[a-z]+$", x-kubernetes-validations: [{rule: self == oldSelf, reason: FieldValueForbidden}]}
                  since: {type: string, format: date-time}
                  address: {type: string, format: ipv4}
                  size: {x-kubernetes-int-or-string: true, anyOf: [{type: integer}, {type: string}]}
                  tags: {type: array, maxItems: 3, x-kubernetes-list-type: set, items: {type: string, minLength: 1}}
                  ports:
                    type: array
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys: [port, protocol]
                    items: {type: object, required: [port], properties: {port: {type: integer}, protocol: {type: string, default: TCP}, name: {type: string}}}
                  weights: {type: object, maxProperties: 3, x-kubernetes-map-type: atomic, additionalProperties: {type: integer}}
                  source: {type: object, oneOf: [{required: [git]}, {required: [url]}], properties: {git: {type: string}, url: {type: string, format: uri}}}
                  free: {type: object, x-kubernetes-preserve-unknown-fields: true}
                  inner: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
              status:
                type: object
                properties:
                  replicas: {type: integer}
                  conditions: {type: array, items: {type: object, properties: {type: {type: string}, status: {type: string}}}}

fixtures:
  - {apiVersion: v1, kind: Namespace, metadata: {name: differ}}
  - {apiVersion: v1, kind: ServiceAccount, metadata: {name: default}}
  - {apiVersion: v1, kind: Pod, metadata: {name: waiting}, spec: {containers: [*container]}}
  - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: widgets.example.com}, spec: *widgets}
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: limits}, data: {most: "3"}}
  - apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicy
    metadata: {name: guard}
    spec:
      paramKind: {apiVersion: v1, kind: ConfigMap}
      matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [configmaps]}]}
      variables: [{name: data, expression: "object.?data.orValue({})"}]
      validations:
        - {expression: "size(variables.data) <= int(params.data.most)", messageExpression: "'over ' + params.data.most", reason: Forbidden}
        - {expression: "isIP(object.data.address) && ip(object.data.address).isGlobalUnicast()"}
        - {expression: "quantity(object.data.amount).isLessThan(quantity('1Gi'))", message: too much}
        - {expression: "variables.data.all(k, k.matches('^[a-z]+$') && variables.data[k].trim() == variables.data[k])"}
  - apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicyBinding
    metadata: {name: guard}
    spec:
      policyName: guard
      validationActions: [Deny]
      paramRef: {name: limits, namespace: differ, parameterNotFoundAction: Deny}
      matchResources: {objectSelector: {matchLabels: {guarded: "yes"}}}

seeds:
  - apiVersion: v1
    kind: Pod
    metadata: *meta
    spec:
      nodeName: n1
      automountServiceAccountToken: false
      activeDeadlineSeconds: 600
      hostname: web
      subdomain: shop
      dnsConfig: {nameservers: [10.1.2.3], searches: [example.com], options: [{name: ndots, value: "2"}]}
      hostAliases: [{ip: 10.1.2.4, hostnames: [db.example.com, cache]}, {ip: 10.1.2.3, hostnames: [web]}]
      imagePullSecrets: [{name: pull}, {name: mirror}]
      readinessGates: [{conditionType: example.com/ready}, {conditionType: example.com/joined}]
      securityContext: {runAsUser: 1000, fsGroup: 2000, supplementalGroups: [3, 2], seccompProfile: {type: RuntimeDefault},
        sysctls: [{name: net.ipv4.tcp_syncookies, value: "1"}]}
      initContainers: [{name: side, image: example.com/side, restartPolicy: Always}, *helper]
      containers:
        - name: main
          image: example.com/web:1
          command: [serve]
          ports: [{name: http, containerPort: 80, hostPort: 8080}, {name: dns, containerPort: 53, protocol: UDP}]
          env:
            - {name: E, value: a}
            - {name: B, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: C, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}}
            - {name: D, valueFrom: {secretKeyRef: {name: s, key: k}}}
          envFrom: [{prefix: P_, configMapRef: {name: c}}]
          resources: {requests: {cpu: 100m, memory: 64Mi}, limits: {cpu: "1", memory: 64Mi, example.com/gpu: "1"}}
          resizePolicy: [{resourceName: cpu, restartPolicy: NotRequired}]
          livenessProbe: {httpGet: {path: /, port: http, httpHeaders: [{name: X-A, value: a}]}, periodSeconds: 5}
          readinessProbe: {tcpSocket: {port: 80}}
          startupProbe: {grpc: {port: 81}}
          lifecycle: {postStart: {exec: {command: [hello]}}, preStop: {sleep: {seconds: 5}}}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {add: [NET_ADMIN], drop: [ALL]}}
          volumeMounts: [{name: scratch, mountPath: /var, subPath: a}, {name: config, mountPath: /config, readOnly: true}]
          volumeDevices: [{name: disk, devicePath: /dev/data}]
      volumes:
        - {name: scratch, emptyDir: {sizeLimit: 1Gi}}
        - {name: config, configMap: {name: c, items: [{key: k, path: k, mode: 256}]}}
        - {name: disk, persistentVolumeClaim: {claimName: data}}
    status:
      phase: Running
      conditions: *conditions
      podIP: 10.1.2.3
      podIPs: [{ip: 10.1.2.3}]
      hostIP: 10.2.0.1
      hostIPs: [{ip: 10.2.0.1}]
      startTime: *then
      qosClass: Burstable
      containerStatuses: [{name: main, image: i, imageID: i, ready: true, restartCount: 0, resources: {}, state: {running: {startedAt: *then}}}]
  - apiVersion: v1
    kind: Pod
    metadata: *meta
    spec:
      os: {name: linux}
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      schedulingGates: [{name: example.com/wait}, {name: example.com/quota}]
      nodeSelector: {disk: ssd}
      tolerations: [{key: a, operator: Equal, value: b, effect: NoExecute, tolerationSeconds: 30}, {key: B, operator: Exists}]
      topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}}]
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: *nodes
          preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: {matchFields: [{key: metadata.name, operator: In, values: [n1]}]}}]
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone, labelSelector: *selector, namespaces: [differ], matchLabelKeys: [example.com/tier]}]
      resources: {limits: {cpu: "2", memory: 1Gi}}
      resourceClaims: [{name: gpu, resourceClaimName: gpu}]
      containers: [{name: main, image: example.com/web, resources: {requests: {cpu: 100m}, claims: [{name: gpu}]}}]
  - apiVersion: v1
    kind: PodTemplate
    metadata: *meta
    template:
      spec:
        containers: [*container]
        volumes:
          - {name: i, secret: {secretName: s, defaultMode: 256}}
          - {name: b, hostPath: {path: /data, type: Directory}}
          - {name: c, downwardAPI: {items: [{path: l, fieldRef: {fieldPath: metadata.labels}}, {path: m, resourceFieldRef: {containerName: main, resource: limits.cpu}}]}}
          - {name: d, projected: {sources: [{serviceAccountToken: {path: t}}, {configMap: {name: c, items: [{key: k, path: k}]}}]}}
          - {name: e, ephemeral: {volumeClaimTemplate: {metadata: {labels: {a: b}}, spec: *claim}}}
          - {name: f, csi: {driver: csi.example.com, nodePublishSecretRef: {name: s}}}
          - {name: g, nfs: {server: nfs.example.com, path: /x}}
          - {name: h, iscsi: {targetPortal: "10.1.2.3:3260", iqn: "iqn.2020-01.com.example:a", lun: 1}}
  - {apiVersion: v1, kind: Binding, metadata: {name: waiting}, target: {kind: Node, name: n1}, postTo: pods/waiting/binding}
  - {apiVersion: policy/v1, kind: Eviction, metadata: {name: waiting}, deleteOptions: {gracePeriodSeconds: 5}, postTo: pods/waiting/eviction}
  - {apiVersion: authentication.k8s.io/v1, kind: TokenRequest, metadata: {name: default}, postTo: serviceaccounts/default/token,
    spec: {audiences: [shop], expirationSeconds: 3600, boundObjectRef: {apiVersion: v1, kind: Pod, name: waiting}}}
  - {apiVersion: v1, kind: ConfigMap, metadata: *owned, data: {a.txt: a, b: b}, binaryData: {c: YWJj}}
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: seed, labels: {guarded: "yes"}}, data: {address: 10.1.2.3, amount: 5Mi}}
  - {apiVersion: v1, kind: Secret, metadata: *meta, immutable: true, data: {a: YWJj}, stringData: {b: text}}
  - {apiVersion: v1, kind: Secret, metadata: *meta, type: kubernetes.io/dockerconfigjson, data: {.dockerconfigjson: e30=}}
  - {apiVersion: v1, kind: ServiceAccount, metadata: *meta, secrets: [{name: s}, {name: r}], imagePullSecrets: [{name: pull}, {name: mirror}]}
  - {apiVersion: v1, kind: Namespace, metadata: {name: seed, labels: {pod-security.kubernetes.io/warn: baseline}}, status: {phase: Active, conditions: *conditions}}
  - apiVersion: v1
    kind: Service
    metadata: *meta
    spec:
      type: LoadBalancer
      clusterIP: 10.96.0.50
      selector: {app: web}
      ports: [{name: http, port: 80, targetPort: http, nodePort: 30010, appProtocol: http}, {name: dns, port: 53, protocol: UDP, nodePort: 30011}]
      externalIPs: [10.1.2.3, 10.1.2.2]
      externalTrafficPolicy: Local
      healthCheckNodePort: 30012
      loadBalancerSourceRanges: [10.1.0.0/16, 10.0.0.0/16]
      sessionAffinity: ClientIP
      sessionAffinityConfig: {clientIP: {timeoutSeconds: 60}}
    status: {loadBalancer: {ingress: [{ip: 10.1.2.3, ipMode: VIP, ports: [{port: 80, protocol: TCP}]}]}, conditions: *conditions}
  - {apiVersion: v1, kind: Service, metadata: *meta, spec: {clusterIP: None, selector: {app: web}, ports: [{port: 80}]}}
  - {apiVersion: v1, kind: Service, metadata: *meta, spec: {type: ExternalName, externalName: db.example.com}}
  - apiVersion: v1
    kind: Endpoints
    metadata: *meta
    subsets: [{addresses: [{ip: 10.1.2.3, hostname: a, nodeName: n1, targetRef: *ref}, {ip: 10.1.2.2}], notReadyAddresses: [{ip: 10.1.2.4}],
      ports: [{name: http, port: 80}, {name: dns, port: 53}]}]
  - {apiVersion: v1, kind: Event, metadata: *meta, involvedObject: *ref, reason: Pulled, message: pulled, type: Normal, count: 2,
    source: {component: kubelet, host: n1}, firstTimestamp: *then, lastTimestamp: *then}
  - {apiVersion: events.k8s.io/v1, kind: Event, metadata: *meta, regarding: *ref, reason: Pulled, note: pulled, type: Normal, action: Pull,
    eventTime: *micro, reportingController: example.com/c, reportingInstance: c1, series: {count: 2, lastObservedTime: *micro}}
  - apiVersion: v1
    kind: LimitRange
    metadata: *meta
    spec:
      limits:
        - {type: Container, min: {cpu: 10m}, max: {cpu: "2"}, default: {cpu: "1"}, defaultRequest: {cpu: 500m}, maxLimitRequestRatio: {cpu: "4"}}
        - {type: PersistentVolumeClaim, max: {storage: 1Ti}}
  - apiVersion: v1
    kind: ResourceQuota
    metadata: *meta
    spec: {hard: {pods: "10", requests.cpu: "4"}, scopes: [NotTerminating], scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: In, values: [high]}]}}
    status: {hard: {pods: "10"}, used: {pods: "1"}}
  - apiVersion: v1
    kind: Node
    metadata: *meta
    spec: {podCIDR: 10.1.2.0/24, podCIDRs: [10.1.2.0/24], providerID: "x://a", taints: [{key: a, value: b, effect: NoSchedule}, {key: B, effect: NoSchedule}]}
    status: {capacity: {cpu: "4", pods: "110"}, allocatable: {cpu: "3"}, conditions: *conditions, addresses: [{type: InternalIP, address: 10.2.0.1}],
      daemonEndpoints: {kubeletEndpoint: {Port: 10250}}, images: [{names: [a], sizeBytes: 1}]}
  - apiVersion: v1
    kind: PersistentVolume
    metadata: *meta
    spec:
      capacity: {storage: 1Gi}
      accessModes: [ReadWriteOnce, ReadOnlyMany]
      storageClassName: fast
      mountOptions: [ro]
      claimRef: {name: data, namespace: differ}
      csi: {driver: csi.example.com, volumeHandle: h, volumeAttributes: {a: b}, nodeStageSecretRef: *secret}
    status: {phase: Bound}
  - {apiVersion: v1, kind: PersistentVolume, metadata: *meta,
    spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOncePod], local: {path: /data}, nodeAffinity: {required: *nodes}}}
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: *meta
    spec: {<<: *claim, volumeName: v, selector: *selector, dataSource: {kind: PersistentVolumeClaim, name: old}}
    status: {phase: Bound, accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, conditions: *conditions, allocatedResources: {storage: 1Gi}}
  - {apiVersion: v1, kind: ReplicationController, metadata: *meta, spec: {replicas: 2, selector: {app: web}, template: *template},
    status: {replicas: 2, readyReplicas: 1, conditions: *conditions}}
  - {apiVersion: apps/v1, kind: ControllerRevision, metadata: *meta, revision: 1, data: {a: b}}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: *meta
    spec: {replicas: 2, minReadySeconds: 5, selector: *selector, template: *template, strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}}
    status: {replicas: 2, updatedReplicas: 2, readyReplicas: 1, availableReplicas: 1, collisionCount: 1, conditions: *conditions}
  - {apiVersion: apps/v1, kind: ReplicaSet, metadata: *meta, spec: {replicas: 2, selector: *selector, template: *template},
    status: {replicas: 2, readyReplicas: 1, conditions: *conditions}}
  - apiVersion: apps/v1
    kind: DaemonSet
    metadata: *meta
    spec: {selector: *selector, template: *template, updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 10%}}}
    status: {currentNumberScheduled: 2, desiredNumberScheduled: 2, numberMisscheduled: 0, numberReady: 1, conditions: *conditions}
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: *meta
    spec: {replicas: 2, serviceName: web, selector: *selector, template: *template, ordinals: {start: 1},
      updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 1}}, volumeClaimTemplates: [{metadata: {name: data}, spec: *claim}, {metadata: {name: cache}, spec: *claim}]}
    status: {replicas: 2, readyReplicas: 1, currentRevision: a, conditions: *conditions}
  - apiVersion: batch/v1
    kind: Job
    metadata: *meta
    spec:
      completionMode: Indexed
      completions: 4
      parallelism: 2
      backoffLimitPerIndex: 1
      maxFailedIndexes: 2
      podFailurePolicy:
        rules:
          - {action: FailIndex, onExitCodes: {containerName: main, operator: In, values: [1, 2]}}
          - {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}
      successPolicy: {rules: [{succeededIndexes: "0-2", succeededCount: 2}]}
      template: *once
    status: {active: 2, ready: 1, succeeded: 1, completedIndexes: "0", startTime: *then, uncountedTerminatedPods: {failed: [u1]}}
  - {apiVersion: batch/v1, kind: Job, metadata: *meta, spec: {suspend: true, manualSelector: true, selector: *selector, template: *once}}
  - apiVersion: batch/v1
    kind: CronJob
    metadata: *meta
    spec: {schedule: "*/5 1-3 * * mon", timeZone: Europe/Paris, startingDeadlineSeconds: 60, jobTemplate: {spec: {backoffLimit: 2, template: *once}}}
    status: {active: [*ref], lastScheduleTime: *then}
  - {apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, metadata: *meta, status: {currentReplicas: 1, desiredReplicas: 2},
    spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, maxReplicas: 5, targetCPUUtilizationPercentage: 50}}
  - apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: *meta
    spec:
      scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
      minReplicas: 2
      maxReplicas: 5
      metrics:
        - {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}
        - {type: Pods, pods: {metric: {name: rate}, target: {type: AverageValue, averageValue: "10"}}}
        - {type: Object, object: {describedObject: {kind: Service, name: web}, metric: {name: hits}, target: {type: Value, value: 1k}}}
        - {type: External, external: {metric: {name: queue, selector: {matchLabels: {a: b}}}, target: {type: Value, value: "5"}}}
      behavior: {scaleDown: {stabilizationWindowSeconds: 60, policies: [{type: Percent, value: 10, periodSeconds: 60}]}}
    status: {currentReplicas: 2, desiredReplicas: 3, conditions: *conditions, currentMetrics: [{type: Resource, resource: {name: cpu, current: {averageUtilization: 70}}}]}
  - {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: *meta, spec: {minAvailable: 50%, selector: *selector},
    status: {currentHealthy: 2, desiredHealthy: 1, disruptionsAllowed: 1, expectedPods: 2, disruptedPods: {a: *then}, conditions: *conditions}}
  - {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: *meta, value: 1000, description: high}
  - {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: *meta, spec: {holderIdentity: a, leaseDurationSeconds: 15, renewTime: *micro, leaseTransitions: 1}}
  - {apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: *meta, handler: runc, overhead: {podFixed: {cpu: 10m}},
    scheduling: {nodeSelector: {a: b}, tolerations: [{key: a, operator: Exists}]}}
  - apiVersion: discovery.k8s.io/v1
    kind: EndpointSlice
    metadata: *meta
    addressType: IPv4
    endpoints: [{addresses: [10.1.2.3], conditions: {ready: true}, hostname: a, nodeName: n1, zone: a, targetRef: *ref, hints: {forZones: [{name: a}]}},
      {addresses: [10.1.2.2]}]
    ports: [{name: http, port: 80, appProtocol: http}, {name: dns, port: 53}]
  - apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: *meta
    spec:
      ingressClassName: edge
      defaultBackend: {resource: {apiGroup: example.com, kind: Bucket, name: b}}
      tls: [{hosts: [shop.example.com], secretName: tls}]
      rules: [{host: shop.example.com, http: {paths: [{path: /a, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]
    status: {loadBalancer: {ingress: [{ip: 10.1.2.3}, {hostname: lb.example.com}]}}
  - {apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: *meta,
    spec: {controller: example.com/edge, parameters: {apiGroup: example.com, kind: Edge, name: e, scope: Namespace, namespace: differ}}}
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: *meta
    spec:
      podSelector: *selector
      ingress: [{from: [{podSelector: {}, namespaceSelector: {matchLabels: {a: b}}}], ports: [{port: http}]}]
      egress: [{to: [{ipBlock: {cidr: 10.1.0.0/16, except: [10.1.2.0/24]}}], ports: [{protocol: UDP, port: 53, endPort: 60}]}]
  - {apiVersion: networking.k8s.io/v1, kind: IPAddress, metadata: {name: 10.200.0.5}, spec: {parentRef: {group: example.com, resource: things, namespace: differ, name: a}}}
  - {apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: *meta, spec: {cidrs: [10.201.0.0/24]}, status: {conditions: *conditions}}
  - {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: *meta, rules: [{apiGroups: [""], resources: [pods], resourceNames: [b, a], verbs: [watch, get]}]}
  - {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: *meta, aggregationRule: {clusterRoleSelectors: [*selector]},
    rules: [{nonResourceURLs: [/healthz], verbs: [get]}, {apiGroups: [apps], resources: ["*"], verbs: [list]}]}
  - {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: *meta, subjects: *subjects, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: r}}
  - {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: *meta, subjects: *subjects, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: r}}
  - {apiVersion: authentication.k8s.io/v1, kind: TokenReview, spec: {token: nothing, audiences: [shop]}}
  - {apiVersion: authentication.k8s.io/v1, kind: SelfSubjectReview, metadata: {}}
  - {apiVersion: authorization.k8s.io/v1, kind: SubjectAccessReview, spec: {user: ada, groups: [staff], extra: {a: [b]}, resourceAttributes: *access}}
  - {apiVersion: authorization.k8s.io/v1, kind: LocalSubjectAccessReview, metadata: {namespace: differ}, spec: {user: ada, resourceAttributes: *access}}
  - {apiVersion: authorization.k8s.io/v1, kind: SelfSubjectAccessReview, spec: {nonResourceAttributes: {path: /healthz, verb: get}}}
  - {apiVersion: authorization.k8s.io/v1, kind: SelfSubjectRulesReview, spec: {namespace: differ}}
  - apiVersion: certificates.k8s.io/v1
    kind: CertificateSigningRequest
    metadata: *meta
    spec:
      signerName: example.com/signer
      usages: [digital signature, client auth]
      expirationSeconds: 3600
      request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHTk1FRUNBUUF3RGpFTU1Bb0dBMVVFQXd3RFlXUmhNQ293QlFZREsyVndBeUVBM0E3a2cwZzdCVis4Zzg1MQpCb1BzTWFMOVdWbjdvZUUrdko0R20zTklscktnQURBRkJnTXJaWEFEUVFER1dhTDBpZ2F0SkhLRVhINm9HOVMvCm5zY3FiNG4yOHg5Z1d4K2tWR1ZpcEd5dHlja2pNZ1N0ZWlVSWQ2WkxrNkxXckcyY0NKTVlob2VVVkVzYXlMTUMKLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==
    status: {conditions: [{type: Noted, status: "True", reason: Seen, lastUpdateTime: *then, lastTransitionTime: *then}]}
  - {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: *meta, provisioner: example.com/disk, parameters: {a: b}, mountOptions: [ro],
    allowedTopologies: [{matchLabelExpressions: [{key: zone, values: [a, b]}]}]}
  - {apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: *meta, spec: {volumeLifecycleModes: [Persistent], tokenRequests: [{audience: a, expirationSeconds: 3600}]}}
  - {apiVersion: storage.k8s.io/v1, kind: CSINode, metadata: *meta, spec: {drivers: [{name: csi.example.com, nodeID: n1, topologyKeys: [example.com/zone], allocatable: {count: 5}}]}}
  - {apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: *meta, storageClassName: fast, capacity: 1Ti, maximumVolumeSize: 1Gi, nodeTopology: *selector}
  - {apiVersion: storage.k8s.io/v1, kind: VolumeAttachment, metadata: *meta, spec: {attacher: csi.example.com, nodeName: n1, source: {persistentVolumeName: v}},
    status: {attached: true, attachmentMetadata: {a: b}, detachError: {message: busy, time: *then}}}
  - {apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: *meta, driverName: csi.example.com, parameters: {iops: "100"}}
  - {apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: *meta,
    spec: {selectors: [{cel: {expression: "device.attributes['example.com'].model == 'a'"}}], config: [{opaque: {driver: gpu.example.com, parameters: {a: b}}}]}}
  - {apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: *meta, spec: {metadata: {labels: {a: b}}, spec: {devices: *devices}}}
  - apiVersion: resource.k8s.io/v1
    kind: ResourceClaim
    metadata: *meta
    spec: {devices: *devices}
    status:
      allocation: {devices: {results: [{request: one, driver: gpu.example.com, pool: p, device: d}]}, nodeSelector: *nodes}
      reservedFor: [{resource: pods, name: web, uid: u1}]
      devices: [{driver: gpu.example.com, pool: p, device: d, conditions: *conditions, networkData: {interfaceName: eth1, ips: [10.1.2.3/24]}}]
  - apiVersion: resource.k8s.io/v1
    kind: ResourceSlice
    metadata: *meta
    spec:
      driver: gpu.example.com
      nodeName: n1
      pool: {name: p, generation: 1, resourceSliceCount: 1}
      devices: [{name: d, attributes: {model: {string: a}, example.com/firmware: {version: 1.2.3}}, capacity: {memory: {value: 8Gi}}}]
  - apiVersion: flowcontrol.apiserver.k8s.io/v1
    kind: FlowSchema
    metadata: *meta
    spec:
      matchingPrecedence: 5000
      priorityLevelConfiguration: {name: global-default}
      distinguisherMethod: {type: ByUser}
      rules:
        - subjects: [{kind: User, user: {name: ada}}, {kind: ServiceAccount, serviceAccount: {name: a, namespace: differ}}]
          resourceRules: [{verbs: [get], apiGroups: [""], resources: [pods], namespaces: [differ]}]
          nonResourceRules: [{verbs: [get], nonResourceURLs: [/healthz/*]}]
  - {apiVersion: flowcontrol.apiserver.k8s.io/v1, kind: PriorityLevelConfiguration, metadata: *meta, status: {conditions: *conditions},
    spec: {type: Limited, limited: {nominalConcurrencyShares: 5, lendablePercent: 10, limitResponse: {type: Queue, queuing: {queues: 16, handSize: 4}}}}}
  - {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: *meta, webhooks: [*hook]}
  - {apiVersion: admissionregistration.k8s.io/v1, kind: MutatingWebhookConfiguration, metadata: *meta,
    webhooks: [{<<: *hook, reinvocationPolicy: IfNeeded, clientConfig: {url: "https://hook.invalid/change"}}]}
  - apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicy
    metadata: *meta
    spec:
      paramKind: {apiVersion: v1, kind: ConfigMap}
      matchConstraints: {resourceRules: [*rule], excludeResourceRules: [{<<: *rule, resourceNames: [a]}], namespaceSelector: *selector}
      matchConditions: [{name: named, expression: "has(object.metadata.name)"}]
      variables: [{name: replicas, expression: object.spec.replicas}]
      validations: [{expression: "variables.replicas < 5", message: too many, messageExpression: "'over ' + params.data.most", reason: Invalid}]
      auditAnnotations: [{key: count, valueExpression: string(variables.replicas)}]
    status: {observedGeneration: 1, conditions: *conditions, typeChecking: {expressionWarnings: [{fieldRef: "spec.validations[0].expression", warning: odd}]}}
  - {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: *meta,
    spec: {policyName: absent, validationActions: [Warn, Audit], paramRef: {selector: *selector, parameterNotFoundAction: Allow}, matchResources: {resourceRules: [*rule]}}}
  - {apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1.local.example.com},
    spec: {group: local.example.com, version: v1, groupPriorityMinimum: 100, versionPriority: 10}}
  - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: widgets.example.org}, spec: {<<: *widgets, group: example.org}}
  - apiVersion: example.com/v1
    kind: Widget
    metadata: *meta
    spec: {color: red, replicas: 2, ratio: 1.5, id: abc, since: *then, address: 10.1.2.3, size: 50%, tags: [b, a], ports: [{port: 80, name: http}, {port: 53}],
      weights: {a: 1}, source: {git: main}, free: {a: {b: [1]}}, inner: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {a: b}}}
    status: {replicas: 1, conditions: [{type: Ready, status: "True"}]}
