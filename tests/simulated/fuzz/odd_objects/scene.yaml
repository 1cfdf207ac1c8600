# The input of generator.py, besides the seeds of the API comparison (tests/judges/differential/api/seeds.yaml).
#   fixtures  objects that no run changes. The quota bounds what a controller creates for an extreme count.
#   scene     valid objects that work together. The seeds of the comparison refer to their names.
#   values    extreme values, by the schema's name of a type. `text` has more strings, for annotations and data.
#   keys      map keys that the source does not spell out
# A simulated process can open no connection, so no host named here is contacted.

parts:
  - &labels {app: web}
  - &selector {matchLabels: *labels}
  - &container {name: main, image: "example.com/web:1", ports: [{name: http, containerPort: 8080}],
    resources: {requests: {cpu: 10m, memory: 16Mi}}, readinessProbe: {httpGet: {port: http}}}
  - &template {metadata: {labels: *labels}, spec: {containers: [*container]}}
  - &once {metadata: {labels: *labels}, spec: {restartPolicy: Never, containers: [*container]}}
  - &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
  - &devices {requests: [{name: one, exactly: {deviceClassName: gpu}}]}
  - &term {topologyKey: kubernetes.io/hostname, labelSelector: *selector}
  - &backend {service: {name: web, port: {name: http}}}
  - &rule {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [podtemplates]}

fixtures:
  - {apiVersion: v1, kind: Namespace, metadata: {name: differ}}
  - apiVersion: v1
    kind: ResourceQuota
    metadata: {name: bound}
    spec: {hard: {count/pods: "70", count/persistentvolumeclaims: "25", count/jobs.batch: "20", count/replicasets.apps: "25"}}

scene:
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {k: v}}
  - {apiVersion: v1, kind: Secret, metadata: {name: s}, data: {k: YWJj}}
  - {apiVersion: v1, kind: Secret, metadata: {name: tls}, type: kubernetes.io/tls, data: {tls.crt: YWJj, tls.key: YWJj}}
  - {apiVersion: v1, kind: Secret, metadata: {name: pull}, type: kubernetes.io/dockerconfigjson, data: {.dockerconfigjson: e30=}}
  - {apiVersion: v1, kind: Secret, metadata: {name: token, annotations: {kubernetes.io/service-account.name: default}},
    type: kubernetes.io/service-account-token}
  - {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: high}, value: 1000}
  - {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: fast}, provisioner: kubus.dev/hostpath,
    volumeBindingMode: WaitForFirstConsumer, allowVolumeExpansion: true}
  - {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: csi}, provisioner: csi.example.com, volumeBindingMode: WaitForFirstConsumer}
  - {apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: csi.example.com}, spec: {storageCapacity: true}}
  - {apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: {name: csi}, storageClassName: csi, capacity: 1Gi, nodeTopology: {}}
  - {apiVersion: v1, kind: PersistentVolume, metadata: {name: v}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce],
    storageClassName: csi, csi: {driver: csi.example.com, volumeHandle: h}}}
  - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {<<: *claim, storageClassName: fast}}
  - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: old}, spec: *claim}
  - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: csi}, spec: {<<: *claim, storageClassName: csi}}
  - {apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: gpu}, spec: {extendedResourceName: example.com/gpu}}
  - apiVersion: resource.k8s.io/v1
    kind: ResourceSlice
    metadata: {name: gpu}
    spec:
      driver: gpu.example.com
      allNodes: true
      pool: {name: q, generation: 1, resourceSliceCount: 1}
      devices:
        - {name: d, attributes: {example.com/model: {string: a}}, capacity: {memory: {value: 8Gi}}}
        - {name: e, attributes: {example.com/model: {string: a}}, allowMultipleAllocations: true, capacity: {memory: {value: 8Gi}}}
        - {name: f, attributes: {example.com/model: {int: 1}}, taints: [{key: a, effect: NoSchedule}]}
        - {name: g}
  - {apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: gpu}, spec: {devices: *devices}}
  - {apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: gpu}, spec: {spec: {devices: *devices}}}
  - {apiVersion: resource.k8s.io/v1, kind: DeviceTaintRule, metadata: {name: gpu}, spec: {deviceSelector: {device: g}, taint: {key: a, effect: NoExecute}}}
  - {apiVersion: v1, kind: Pod, metadata: {name: web, labels: *labels}, spec: {hostname: a, subdomain: headless, containers: [*container]}}
  - apiVersion: v1
    kind: Pod
    metadata: {name: mounts, labels: *labels}
    spec:
      imagePullSecrets: [{name: pull}]
      initContainers: [{name: side, image: side, restartPolicy: Always}, {name: first, image: first}]
      containers:
        - <<: *container
          env: [{name: A, valueFrom: {configMapKeyRef: {name: c, key: k}}}, {name: B, value: $(A)},
            {name: C, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}}]
          envFrom: [{secretRef: {name: s}}]
          volumeMounts: [{name: data, mountPath: /data}, {name: all, mountPath: /all}, {name: scratch, mountPath: /scratch}]
          livenessProbe: {exec: {command: [check]}}
          lifecycle: {preStop: {sleep: {seconds: 1}}}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: data}}
        - {name: scratch, ephemeral: {volumeClaimTemplate: {spec: *claim}}}
        - {name: all, projected: {sources: [{serviceAccountToken: {path: t}}, {secret: {name: s}},
          {downwardAPI: {items: [{path: l, fieldRef: {fieldPath: metadata.labels}}]}}]}}
  - {apiVersion: v1, kind: Pod, metadata: {name: csi, labels: *labels},
    spec: {containers: [{<<: *container, volumeMounts: [{name: data, mountPath: /data}]}], volumes: [{name: data, persistentVolumeClaim: {claimName: csi}}]}}
  - apiVersion: v1
    kind: Pod
    metadata: {name: gpu, labels: *labels}
    spec:
      resourceClaims: [{name: shared, resourceClaimName: gpu}, {name: own, resourceClaimTemplateName: gpu}]
      containers: [{name: main, image: web, resources: {claims: [{name: shared}, {name: own, request: one}]}}]
  - {apiVersion: v1, kind: Pod, metadata: {name: extended}, spec: {containers: [{name: main, image: web, resources: {limits: {example.com/gpu: "1"}}}]}}
  - apiVersion: v1
    kind: Pod
    metadata: {name: spread, labels: *labels}
    spec:
      containers: [*container]
      topologySpreadConstraints: [{<<: *term, maxSkew: 5, whenUnsatisfiable: DoNotSchedule}, {<<: *term, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway}]
      affinity:
        podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [*term]}
        podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, podAffinityTerm: *term}]}
  - {apiVersion: v1, kind: Pod, metadata: {name: large, labels: *labels}, spec: {containers: [{name: main, image: web, resources: {requests: {cpu: "3"}}}]}}
  - {apiVersion: v1, kind: Pod, metadata: {name: bound, labels: *labels}, spec: {nodeName: n1, containers: [*container]}}
  - {apiVersion: v1, kind: Pod, metadata: {name: crashing, labels: *labels, annotations: {simulated.kubus.dev/run-seconds: "1", simulated.kubus.dev/exit-code: "1"}},
    spec: {containers: [*container]}}
  - {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 2, selector: *selector, template: *template}}
  - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {serviceName: headless, selector: *selector, template: *template,
    volumeClaimTemplates: [{metadata: {name: data}, spec: *claim}], persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Delete}}}
  - {apiVersion: batch/v1, kind: Job, metadata: {name: once}, spec: {template: *once, ttlSecondsAfterFinished: 20, activeDeadlineSeconds: 60}}
  - {apiVersion: batch/v1, kind: CronJob, metadata: {name: often}, spec: {schedule: "@every 20s", jobTemplate: {spec: {template: *once}}}}
  - {apiVersion: v1, kind: Pod, metadata: {name: urgent}, spec: {priorityClassName: high, containers: [{name: main, image: web, resources: {requests: {cpu: "3"}}}]}}
  - {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: LoadBalancer, selector: *labels, ports: [{name: http, port: 80, targetPort: http}]}}
  - {apiVersion: v1, kind: Service, metadata: {name: headless}, spec: {clusterIP: None, selector: *labels, ports: [{name: http, port: 80}]}}
  - {apiVersion: v1, kind: Service, metadata: {name: manual}, spec: {type: NodePort, externalIPs: [10.1.2.3], ports: [{name: http, port: 80}]}}
  - {apiVersion: v1, kind: Service, metadata: {name: alias}, spec: {type: ExternalName, externalName: web.differ.svc.cluster.local}}
  - {apiVersion: v1, kind: Endpoints, metadata: {name: manual}, subsets: [{addresses: [{ip: 10.1.2.3}], ports: [{name: http, port: 80}]}]}
  - {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: manual, labels: {kubernetes.io/service-name: manual}},
    addressType: IPv4, endpoints: [{addresses: [10.1.2.4], hostname: a}], ports: [{name: http, port: 80}]}
  - {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: headless, labels: {kubernetes.io/service-name: headless}},
    addressType: FQDN, endpoints: [{addresses: [db.example.com]}], ports: [{name: http, port: 80}]}
  - {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web}, spec: {ingressClassName: kubus, defaultBackend: *backend,
    tls: [{hosts: [shop.example.com], secretName: tls}], rules: [{host: shop.example.com, http: {paths: [{path: /a, pathType: ImplementationSpecific, backend: *backend}]}}]}}
  - apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingAdmissionPolicy
    metadata: {name: label}
    spec:
      reinvocationPolicy: Never
      matchConstraints: {resourceRules: [*rule]}
      mutations: [{patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{metadata: Object.metadata{labels: {'a': 'b'}}}"}}]
  - {apiVersion: admissionregistration.k8s.io/v1, kind: MutatingAdmissionPolicyBinding, metadata: {name: label}, spec: {policyName: label}}
  - {apiVersion: storagemigration.k8s.io/v1, kind: StorageVersionMigration, metadata: {name: s}, spec: {resource: {group: "", resource: podtemplates}}}
  - {apiVersion: certificates.k8s.io/v1, kind: ClusterTrustBundle, metadata: {name: c}, spec: {trustBundle: $ca}}

values:
  bool: [true, false]
  int32: [0, 0, 1, 1, 2, 3, -1, 100, 65535, 1000000000, 2147483647, 2147483647, -2147483648]
  int64: [0, 0, 1, 2, -1, 600, 2147483647, 4294967296, 9007199254740993, 9223372036854775807, 9223372036854775807, -9223372036854775808]
  double: [0, -1, 0.5, 1.0e+308, 5.0e-324]
  intstr: [0, 1, -1, 80, 65535, 2147483647, "0%", "100%", "1%", "2147483647%", "99999999999999999999%", http, absent, "", "1"]
  quantity: ["0", "0", "-1", "1", "1n", "1m", "1500m", "2Mi", "1Gi", "7Ei", "9223372036854775807", "9223372036854775807m", "100E", "1e30", "1e400", "1e-30"]
  time: ["0001-01-01T00:00:00Z", "0001-01-01T00:00:01Z", "1969-12-31T23:59:59Z", "1970-01-01T00:00:00Z", "2023-11-14T22:13:20Z",
    "2262-04-12T00:00:00Z", "9999-12-31T23:59:59Z"]
  microtime: ["0001-01-01T00:00:00.000000Z", "0001-01-01T00:00:00.000001Z", "1969-12-31T23:59:59.999999Z", "9999-12-31T23:59:59.999999Z"]
  bytes: ["", YWJj, e30=, W10=, bnVsbA==, /w==, AA==, eyJhdXRocyI6eyJhIjoxfX0=]
  any: [{}, {a: null}, {spec: 1}, {spec: {template: {}}}, {spec: {template: null}}, [], [1], 1, x, null]
  text: ["{}", "[]", "null", "[null]", "[{}]", '{"a":1}', '"a"', "[1]", "false", "True", "nan", "inf", "1e999", "1_0", "²", "٣", "2147483647",
    "2147483648", "-2147483648", "9223372036854775807", "99999999999999999999", "0.5", "1Gi", "a,a", ",", "1,1", "0-2147483647", "\0", "a\"b", "$(A)",
    "0001-01-01T00:00:00Z", "9999-12-31T23:59:59Z", "2023-11-14", "::", "0.0.0.0/0", "::/0", "255.255.255.255", "fe80::1%a", "10.1.2.3:80", "a.", "a..b",
    "0 0 31 2 *", "@every 1ns", "@every 2562047h", "* * * * *", "Ready", "Failed", "Succeeded", "Complete", "Approved", "Unknown", "False",
    "kubernetes.io/kube-apiserver-client", "kubernetes.io/kubelet-serving", "foregroundDeletion", "orphan", "kubernetes"]

keys:
  resources: [cpu, memory, pods, storage, ephemeral-storage, hugepages-2Mi, hugepages-0, example.com/gpu, requests.cpu, limits.memory,
    count/pods, services.nodeports, attachable-volumes-csi-a, deviceclass.resource.kubernetes.io/gpu]
  strings: [app, zone, k, Corefile, stubDomains, upstreamNameservers, simulated.kubus.dev/start-latency-ms, simulated.kubus.dev/run-seconds,
    simulated.kubus.dev/exit-code, simulated.kubus.dev/stop-seconds, simulated.kubus.dev/image-user, simulated.kubus.dev/cpu,
    simulated.kubus.dev/memory, nginx.ingress.kubernetes.io/rewrite-target, nginx.ingress.kubernetes.io/use-regex,
    nginx.ingress.kubernetes.io/whitelist-source-range, nginx.ingress.kubernetes.io/proxy-body-size,
    nginx.ingress.kubernetes.io/proxy-read-timeout, nginx.ingress.kubernetes.io/auth-secret]
