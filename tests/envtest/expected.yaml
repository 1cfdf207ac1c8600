# What a client sees with the real programs. Written by `python -m tests.differential.long_envtest`.
appended flags:
  audiences:
  - operators
  audit:
  - requestURI: /api/v1/namespaces/default/secrets/audited
    stage: ResponseComplete
    verb: get
  network:
    cluster IP: 10.217.0.1
    endpoints: []
    families:
    - IPv4
    - IPv6
  owner references:
    change labels: 200
    create: 201
    create blocking: '403 secrets "blocking" is forbidden: cannot set blockOwnerDeletion if an ownerReference refers
      to a resource you can''t set finalizers on: , <nil>'
    remove: '403 secrets "plain" is forbidden: cannot set an ownerRef on a resource you can''t delete: , <nil>'
    unknown owner: '403 secrets "unknown" is forbidden: cannot set blockOwnerDeletion in this case because cannot
      find RESTMapping for APIVersion v1 Kind Unknown: no matches for kind "Unknown" in version "v1"'
    with permissions:
    - 201
    - 200
  plugins:
    finalizers: null
    kubelet creates another Node: '403 nodes "other" is forbidden: node "node" is not allowed to modify node "other"'
    missing namespace: 201
    node: {}
    pod:
      containers:
      - image: app:1
        imagePullPolicy: Always
        name: app
        resources: {}
        terminationMessagePath: /dev/termination-log
        terminationMessagePolicy: File
      dnsPolicy: ClusterFirst
      enableServiceLinks: true
      priorityClassName: missing
      restartPolicy: Always
      schedulerName: default-scheduler
      securityContext: {}
      terminationGracePeriodSeconds: 30
    validating webhook: 201
  static token:
    groups:
    - robots
    - system:authenticated
    username: robot
custom resource validation:
  create:
    '{"color": "pink", "pool": {"replicas": -1}}':
    - 'spec.color: Unsupported value: "pink": supported values: "red", "green", "blue"'
    - '.spec.pool.replicas: Invalid value: -1: should be a non-negative integer'
    '{"color": "pink"}':
    - 'spec.color: Unsupported value: "pink": supported values: "red", "green", "blue"'
    '{"count": 3}':
    - 'spec.count: Invalid value: 3: spec.count in body should be a multiple of 5'
    - 'spec.count: Invalid value: 3: spec.count in body should be greater than or equal to 10'
    '{"id": "long"}':
    - 'spec.id: Too long: may not be more than 3 bytes'
    - 'spec.id: Invalid value: "long": spec.id in body must be of type uuid: "long"'
    - 'spec.id: Unsupported value: "long": supported values: "a"'
    '{"name": "A"}':
    - 'spec.name: Invalid value: "A": spec.name in body should be at least 2 chars long'
    '{"name": "AB"}':
    - 'spec.name: Invalid value: "AB": spec.name in body should match ''^[a-z]+$'''
    '{"name": "TOO LONG"}':
    - 'spec.name: Too long: may not be more than 5 bytes'
    '{"name": "ab"}': 201
    '{"pool": "text"}':
    - '.spec.pool.replicas: Invalid value: 0: .spec.pool.replicas accessor error: text is of the type string, expected
      map[string]interface{}'
    '{"pool": null}': 201
    '{"pool": {"replicas": "two"}}':
    - '.spec.pool.replicas: Invalid value: 0: .spec.pool.replicas accessor error: two is of the type string, expected
      int64'
    '{"pool": {"replicas": -1}}':
    - '.spec.pool.replicas: Invalid value: -1: should be a non-negative integer'
    '{"pool": {"replicas": 0}}': 201
    '{"pool": {"replicas": 1.5}}':
    - '.spec.pool.replicas: Invalid value: 0: .spec.pool.replicas accessor error: 1.5 is of the type float64, expected
      int64'
    '{"pool": {"replicas": 2147483647}}': 201
    '{"pool": {"replicas": 2147483648}}':
    - '.spec.pool.replicas: Invalid value: 2147483648: should be less than or equal to 2147483647'
    '{"pool": {"replicas": [1]}}':
    - '.spec.pool.replicas: Invalid value: 0: .spec.pool.replicas accessor error: [1] is of the type []interface
      {}, expected int64'
    '{"pool": {"replicas": null}}':
    - '.spec.pool.replicas: Invalid value: 0: .spec.pool.replicas accessor error: <nil> is of the type <nil>, expected
      int64'
    '{"pool": {"replicas": true}}':
    - '.spec.pool.replicas: Invalid value: 0: .spec.pool.replicas accessor error: true is of the type bool, expected
      int64'
    '{"pool": {"replicas": {"a": 1}}}':
    - '.spec.pool.replicas: Invalid value: 0: .spec.pool.replicas accessor error: map[a:1] is of the type map[string]interface
      {}, expected int64'
    '{"pool": {}}': 201
    '{"size": 5}':
    - 'spec.size: Unsupported value: 5: supported values: "8", "16", "4"'
  update:
  - '.spec.pool.replicas: Invalid value: -1: should be a non-negative integer'
  update status:
    '{"replicas": "two"}':
    - '.status.replicas: Invalid value: 0: .status.replicas accessor error: two is of the type string, expected
      int64'
    '{"replicas": -1}':
    - '.status.replicas: Invalid value: -1: should be a non-negative integer'
    '{"replicas": 2, "selector": "app=web"}': 200
    '{"selector": {"app": "web"}}':
    - '.status.selector: Invalid value: "": .status.selector accessor error: map[app:web] is of the type map[string]interface
      {}, expected string'
default flags:
  admission webhooks:
    denied: '403 admission webhook "validating.example.com" denied the request: not this name'
    mutated:
      path: /mutate?timeout=30s
      user: admin
  conversion webhook:
    apiVersion: example.com/v2
    via: hook
  initial objects:
    apiservices:
    - v1.
    - v1.admissionregistration.k8s.io
    - v1.apiextensions.k8s.io
    - v1.apps
    - v1.authentication.k8s.io
    - v1.authorization.k8s.io
    - v1.autoscaling
    - v1.batch
    - v1.certificates.k8s.io
    - v1.coordination.k8s.io
    - v1.discovery.k8s.io
    - v1.events.k8s.io
    - v1.flowcontrol.apiserver.k8s.io
    - v1.networking.k8s.io
    - v1.node.k8s.io
    - v1.policy
    - v1.rbac.authorization.k8s.io
    - v1.resource.k8s.io
    - v1.scheduling.k8s.io
    - v1.storage.k8s.io
    - v2.autoscaling
    client CA:
      client-ca-file: true
    cluster IP: 10.0.0.1
    configmaps in default: []
    endpoints:
    - ip: 192.0.2.1
    events: []
    groups:
    - admissionregistration.k8s.io
    - apiextensions.k8s.io
    - apiregistration.k8s.io
    - apps
    - authentication.k8s.io
    - authorization.k8s.io
    - autoscaling
    - batch
    - certificates.k8s.io
    - coordination.k8s.io
    - discovery.k8s.io
    - events.k8s.io
    - flowcontrol.apiserver.k8s.io
    - networking.k8s.io
    - node.k8s.io
    - policy
    - rbac.authorization.k8s.io
    - resource.k8s.io
    - scheduling.k8s.io
    - storage.k8s.io
    namespaces:
    - default
    - kube-node-lease
    - kube-public
    - kube-system
    networking.k8s.io/v1/ingressclasses: []
    node.k8s.io/v1/runtimeclasses: []
    nodes: []
    pods: []
    rules of the aggregated role admin: []
    scheduling.k8s.io/v1/priorityclasses:
    - system-cluster-critical
    - system-node-critical
    secrets: []
    serviceaccounts: []
    services:
    - default/kubernetes
    storage.k8s.io/v1/storageclasses: []
  no controllers:
    configmaps:
    - team/dependent
    - team/foreground
    create in a terminating namespace: '403 secrets "late" is forbidden: unable to create new content in namespace
      team because it is being terminated'
    deleted pods:
      app: 200
      bound: 200
    namespace:
      phase: Terminating
    node:
      taints:
      - effect: NoSchedule
        key: node.kubernetes.io/not-ready
    pod:
      phase: Pending
      spec:
        containers:
        - image: app:1
          imagePullPolicy: IfNotPresent
          name: app
          resources: {}
          terminationMessagePath: /dev/termination-log
          terminationMessagePolicy: File
        dnsPolicy: ClusterFirst
        enableServiceLinks: true
        preemptionPolicy: PreemptLowerPriority
        priority: 0
        restartPolicy: Always
        schedulerName: default-scheduler
        securityContext: {}
        terminationGracePeriodSeconds: 30
        tolerations:
        - effect: NoExecute
          key: node.kubernetes.io/not-ready
          operator: Exists
          tolerationSeconds: 300
        - effect: NoExecute
          key: node.kubernetes.io/unreachable
          operator: Exists
          tolerationSeconds: 300
    remaining pods:
    - team/bound
    serviceaccounts: []
  quota:
    with usage: '403 secrets "secret" is forbidden: exceeded quota: quota, requested: secrets=1, used: secrets=0,
      limited: secrets=0'
    without status: '201'
    without usage: '403 secrets "secret" is forbidden: status unknown for quota: quota, resources: secrets'
  restart:
    configmaps:
    - team/dependent
    - team/foreground
    custom resources:
    - one
    exit status of kube-apiserver: 0
    namespace:
      phase: Terminating
    same default namespace: true
    token: system:serviceaccount:default:survivor
  tokens:
    discovery: true
    identity:
      groups:
      - system:authenticated
      - system:serviceaccounts
      - system:serviceaccounts:default
      username: system:serviceaccount:default:operator
    issuer and audience:
    - true
    - true
  users:
    anonymous:
      /api: '403 forbidden: User "system:anonymous" cannot get path "/api"'
      /readyz: 200
      /version: 200
    identity:
      groups:
      - developers
      - system:authenticated
      - testers
      username: jane
    invalid token: 401 Unauthorized
    kubelet creates another Node: 201
    kubelet without a role: '403 nodes "node" is forbidden: User "system:node:node" cannot get resource "nodes"
      in API group "" at the cluster scope'
    with a role: 200
    without a role: '403 secrets is forbidden: User "jane" cannot list resource "secrets" in API group "" in the
      namespace "default"'
