# Requests to an API server with the optional plugins, and its responses. test_cases.py sends them to Kubus, and
# tests/judges/differential/api/long_admission.py also to kube-apiserver.

plugins:
  - EventRateLimit
  - ExtendedResourceToleration
  - LimitPodHardAntiAffinityTopology
  - NamespaceAutoProvision
  - NamespaceExists
  - PodNodeSelector
  - PodTolerationRestriction

configuration:
  apiVersion: apiserver.config.k8s.io/v1
  kind: AdmissionConfiguration
  plugins:
    - name: PodNodeSelector
      configuration:
        podNodeSelectorPluginConfig: {clusterDefaultNodeSelector: pool=shared, listed: "pool=shared, disk=ssd"}
    - name: PodTolerationRestriction
      configuration:
        apiVersion: podtolerationrestriction.admission.k8s.io/v1alpha1
        kind: Configuration
        default: [&shared {key: shared, operator: Exists}]
        whitelist:
          - *shared
          - {operator: Exists, effect: NoExecute, tolerationSeconds: 300}
    - name: EventRateLimit
      configuration:
        apiVersion: eventratelimit.admission.k8s.io/v1alpha1
        kind: Configuration
        limits:
          - {type: Server, qps: 1000, burst: 1000}
          - {type: Namespace, qps: 1, burst: 3}
          - {type: SourceAndObject, qps: 1, burst: 2, cacheSize: 10}

# The annotations of each namespace, without the prefix scheduler.alpha.kubernetes.io/.
namespaces:
  plain: {}
  listed: {}
  open: {node-selector: "", defaultTolerations: "", tolerationsWhitelist: ""}
  team:
    node-selector: " team = a,zone=b"
    defaultTolerations: '[{"Key": "team", "operator": "Equal", "value": "a", "effect": "NoSchedule", "other": 1}]'
    tolerationsWhitelist: '[{"key": "team", "value": "a"}, {"operator": "Exists", "effect": "NoExecute"}]'
  strict: {defaultTolerations: "[]", tolerationsWhitelist: '[{"key": "team", "operator": "Exists"}]'}
  nulls: {defaultTolerations: "null", tolerationsWhitelist: "null"}
  bad-pair: {node-selector: "a==b"}
  bad-key: {node-selector: "=b"}
  bad-value: {node-selector: "a=-"}
  bad-json: {defaultTolerations: "{"}

fixtures:
  /apis/node.k8s.io/v1/runtimeclasses:
    - {metadata: {name: fast}, handler: h, scheduling: {nodeSelector: {cpu: fast}}}
    - {metadata: {name: tolerant}, handler: h, scheduling: {tolerations: [&any-a {key: a, operator: Exists}]}}
  /api/v1/namespaces/open/serviceaccounts:
    - metadata: {name: limited, annotations: {kubernetes.io/enforce-mountable-secrets: "True"}}
      secrets: [{name: own}]
      imagePullSecrets: [{name: registry}]
    - metadata: {name: free, annotations: {kubernetes.io/enforce-mountable-secrets: "yes"}}

values:
  - &not-ready {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 300}
  - &unreachable {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 300}
  - &pressure {key: node.kubernetes.io/memory-pressure, operator: Exists, effect: NoSchedule}
  - &team {key: team, operator: Equal, value: a, effect: NoSchedule}
  - &gpu {key: example.com/gpu, operator: Exists, effect: NoSchedule}
  - &burstable [{name: c, image: i, resources: {requests: {cpu: "1"}}}]
  - &with-gpu [{name: c, image: i, resources: {limits: {example.com/gpu: "1"}}}]
  - &mirror {annotations: {kubernetes.io/config.mirror: m}}
  - &conflict 'pods "p" is forbidden: pod node label selector conflicts with its namespace node label selector'
  - &unlisted 'pods "p" is forbidden: pod node label selector labels conflict with its namespace whitelist'
  - &by-cluster pod tolerations (possibly merged with namespace default tolerations) conflict with its cluster whitelist
  - &by-namespace >-
    pod tolerations (possibly merged with namespace default tolerations) conflict with its namespace whitelist

# Each case creates the Pod `p` in a namespace, from `spec` and `metadata`. It may then send `patch` to the Pod or its
# `subresource`. The last response has the fields `result` in its spec, or is the `error`, whose message may be null
# where Kubus has its own.
cases:
  selector of the cluster:
    {namespace: plain, spec: {nodeSelector: {a: b}}, result: {nodeSelector: {a: b, pool: shared}}}
  selector of the namespace:
    {namespace: team, spec: {nodeSelector: {team: a}}, result: {nodeSelector: {team: a, zone: b}}}
  empty annotations override the cluster:
    {namespace: open, result: {nodeSelector: null, tolerations: [*not-ready, *unreachable]}}
  selector conflicts with the cluster: {namespace: plain, spec: {nodeSelector: {pool: own}}, error: [403, *conflict]}
  selector conflicts with the namespace: {namespace: team, spec: {nodeSelector: {team: ""}}, error: [403, *conflict]}
  selector on the whitelist:
    {namespace: listed, spec: {nodeSelector: {disk: ssd}}, result: {nodeSelector: {disk: ssd, pool: shared}}}
  selector outside the whitelist: {namespace: listed, spec: {nodeSelector: {disk: hdd}}, error: [403, *unlisted]}
  selector of a RuntimeClass outside the whitelist:
    {namespace: listed, spec: {runtimeClassName: fast}, error: [403, *unlisted]}
  selector without a pair: {namespace: bad-pair, error: [500, "invalid selector: [a  b]"]}
  selector with an invalid key:
    namespace: bad-key
    error:
      - 500
      - >-
        <nil>: Invalid value: "": name part must be non-empty; name part must consist of alphanumeric characters, '-',
        '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc',
        regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')
  selector with an invalid value:
    namespace: bad-value
    error:
      - 500
      - >-
        [a]: Invalid value: "-": a valid label must be an empty string or consist of alphanumeric characters, '-', '_'
        or '.', and must start and end with an alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345',
        regex used for validation is '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')

  tolerations of the cluster: {namespace: plain, result: {tolerations: [*not-ready, *unreachable, *shared]}}
  tolerations of the namespace: {namespace: team, result: {tolerations: [*not-ready, *unreachable, *team]}}
  null overrides the tolerations of the cluster:
    {namespace: nulls, spec: {tolerations: [*team]}, result: {tolerations: [*team, *not-ready, *unreachable]}}
  a default replaces a narrower toleration:
    namespace: plain
    spec: {tolerations: [{key: shared, value: a, effect: NoSchedule}]}
    result: {tolerations: [*not-ready, *unreachable, *shared]}
  the longer toleration remains:
    namespace: plain
    spec:
      tolerations:
        - {key: a, operator: Equal, effect: NoExecute, tolerationSeconds: 5}
        - &longer {key: a, operator: Equal, effect: NoExecute, tolerationSeconds: 9}
    result: {tolerations: [*longer, *not-ready, *unreachable, *shared]}
  tolerations without an operator are not compared:
    namespace: plain
    spec:
      tolerations:
        - &brief {key: a, effect: NoExecute, tolerationSeconds: 5}
        - &lasting {key: a, effect: NoExecute, tolerationSeconds: 9}
        - *brief
    result: {tolerations: [*brief, *lasting, *not-ready, *unreachable, *shared]}
  memory pressure is tolerated with requests:
    {namespace: open, spec: {containers: *burstable}, result: {tolerations: [*not-ready, *unreachable, *pressure]}}
  memory pressure outside the whitelist: {namespace: plain, spec: {containers: *burstable}, error: [500, *by-cluster]}
  toleration longer than the whitelist allows:
    namespace: plain
    spec: {tolerations: [{key: a, effect: NoExecute, tolerationSeconds: 301}]}
    error: [500, *by-cluster]
  toleration of another value:
    {namespace: team, spec: {tolerations: [{key: team, operator: Equal, value: b}]}, error: [500, *by-namespace]}
  default tolerations outside the whitelist: {namespace: strict, error: [500, *by-namespace]}
  toleration of a RuntimeClass outside the whitelist:
    {namespace: team, spec: {runtimeClassName: tolerant}, error: [500, *by-namespace]}
  update outside the whitelist:
    namespace: team
    patch: {spec: {tolerations: [*not-ready, *unreachable, *team, *any-a]}}
    error: [500, *by-namespace]
  update of labels keeps the tolerations:
    namespace: open
    spec: {containers: *burstable}
    patch: {metadata: {labels: {a: b}}}
    result: {tolerations: [*not-ready, *unreachable, *pressure]}
  tolerations that are not JSON: {namespace: bad-json, error: [500, null]}
  a RuntimeClass replaces a narrower toleration:
    namespace: open
    spec: {runtimeClassName: tolerant, tolerations: [{key: a, value: b}]}
    result: {tolerations: [*not-ready, *unreachable, *any-a]}

  extended resources are tolerated in order:
    namespace: open
    spec:
      containers: *with-gpu
      initContainers:
        - {name: i, image: i, resources: {limits: {a.example/fpga: "1", kubernetes.io/x: "1", ephemeral-storage: "1"}}}
    result:
      tolerations: [*not-ready, *unreachable, {key: a.example/fpga, operator: Exists, effect: NoSchedule}, *gpu]
  an extended resource is tolerated once:
    namespace: open
    spec: {containers: *with-gpu, tolerations: [*gpu]}
    patch: {metadata: {labels: {a: b}}}
    result: {tolerations: [*gpu, *not-ready, *unreachable]}
  extended resource outside the whitelist: {namespace: team, spec: {containers: *with-gpu}, error: [500, *by-namespace]}

  anti-affinity for a node:
    namespace: open
    spec:
      affinity: &per-node
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname}]
          preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, podAffinityTerm: {topologyKey: zone}}]
    result: {affinity: *per-node}
  anti-affinity for a zone:
    namespace: open
    spec:
      affinity:
        podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone, labelSelector: {}}]}
    error:
      - 403
      - >-
        pods "p" is forbidden: affinity.PodAntiAffinity.RequiredDuringScheduling has TopologyKey zone but only key
        kubernetes.io/hostname is allowed

  listed Secrets:
    namespace: open
    spec:
      serviceAccountName: limited
      volumes: [{name: a, secret: {secretName: own}}, {name: b, projected: {sources: [{secret: {name: other}}]}}]
      containers: [{name: c, image: i, envFrom: [{secretRef: {name: own}}]}]
    result: {imagePullSecrets: [{name: registry}]}
  Secrets of an account that does not enforce them:
    namespace: open
    spec: {serviceAccountName: free, volumes: &other-secret [{name: a, secret: {secretName: other}}]}
    result: {serviceAccountName: free}
  unlisted Secret in a volume:
    namespace: open
    spec: {serviceAccountName: limited, volumes: *other-secret}
    error:
      - 403
      - >-
        pods "p" is forbidden: volume with secret.secretName="other" is not allowed because service account limited does
        not reference that secret
  unlisted Secret in a variable:
    namespace: open
    spec:
      serviceAccountName: limited
      initContainers: [{name: i, image: i, env: [{name: V, valueFrom: {secretKeyRef: {name: other, key: k}}}]}]
    error:
      - 403
      - >-
        pods "p" is forbidden: init container i with envVar V referencing secret.secretName="other" is not allowed
        because service account limited does not reference that secret
  unlisted Secret in envFrom:
    namespace: open
    spec: {serviceAccountName: limited, containers: [&from-other {name: e, image: i, envFrom: [{secretRef: {name: other}}]}]}
    error:
      - 403
      - >-
        pods "p" is forbidden: container e with envFrom referencing secret.secretName="other" is not allowed because
        service account limited does not reference that secret
  unlisted Secret for pulling:
    namespace: open
    spec: {serviceAccountName: limited, imagePullSecrets: [{name: registry}, {name: own}]}
    error:
      - 403
      - >-
        pods "p" is forbidden: imagePullSecrets[1].name="own" is not allowed because service account limited does not
        reference that imagePullSecret
  unlisted Secret in an ephemeral container:
    namespace: open
    spec: {serviceAccountName: limited}
    subresource: ephemeralcontainers
    patch: {spec: {ephemeralContainers: [*from-other]}}
    error:
      - 500
      - >-
        ephemeral container e with envFrom referencing secret.secretName="other" is not allowed because service account
        limited does not reference that secret

  mirror Pod: {namespace: open, metadata: *mirror, spec: {nodeName: a}, result: {serviceAccountName: null}}
  mirror Pod with an account:
    namespace: open
    metadata: *mirror
    spec: {nodeName: a, serviceAccountName: default}
    error: [403, 'pods "p" is forbidden: a mirror pod may not reference service accounts']
  mirror Pod with a Secret:
    namespace: open
    metadata: *mirror
    spec: {nodeName: a, volumes: *other-secret}
    error: [403, 'pods "p" is forbidden: a mirror pod may not reference secrets']
  mirror Pod with a token:
    namespace: open
    metadata: *mirror
    spec: {nodeName: a, volumes: [{name: a, projected: {sources: [{serviceAccountToken: {path: t}}]}}]}
    error: [403, 'pods "p" is forbidden: a mirror pod may not use ServiceAccountToken volume projections']
