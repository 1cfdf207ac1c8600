# What a client sees with the real programs. Written by `python -m tests.judges.differential.long_envtest`.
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
validation rules:
  create:
    '{"address": "localhost"}':
    - 'FieldValueTypeInvalid spec.address: Invalid value: "localhost": spec.address in body must be of type ipv4:
      "localhost"'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"color": "pink"}':
    - 'FieldValueNotSupported spec.color: Unsupported value: "pink": supported values: "red"'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"count": "one"}':
    - 'FieldValueTypeInvalid spec.count: Invalid value: "string": spec.count in body must be of type integer: "string"'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"count": 0}':
    - 'FieldValueInvalid spec.count: Invalid value: 0: spec.count in body should be greater than or equal to 1'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"count": 10}':
    - 'FieldValueInvalid spec.count: Invalid value: 10: spec.count in body should be less than or equal to 9'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"either": 5}':
    - 'FieldValueInvalid <nil>: Invalid value: "": "spec.either" must validate one and only one schema (oneOf).
      Found none valid'
    - 'FieldValueInvalid spec.either: Invalid value: 5: spec.either in body should be greater than or equal to 10'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"even": 1}':
    - 'FieldValueInvalid spec.even: Invalid value: 1: spec.even in body should be greater than or equal to 2'
    - 'FieldValueInvalid spec.even: Invalid value: 1: spec.even in body should be a multiple of 2'
    - 'FieldValueInvalid <nil>: Invalid value: "": "spec.even" must validate all the schemas (allOf). None validated'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"even": 3}':
    - 'FieldValueInvalid spec.even: Invalid value: 3: spec.even in body should be a multiple of 2'
    - 'FieldValueInvalid <nil>: Invalid value: "": "spec.even" must validate all the schemas (allOf)'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"labels": {"a": "1", "b": "2"}}':
    - 'FieldValueTooMany spec.labels: Too many: 2: must have at most 1 item'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"labels": {}}':
    - 'FieldValueInvalid spec.labels: Invalid value: 0: spec.labels in body should have at least 1 properties'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"letter": "ab"}':
    - 'FieldValueTooLong spec.letter: Too long: may not be more than 1 byte'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"mirror": {}}':
    - 'FieldValueInvalid <nil>: Invalid value: "": "spec.mirror" must validate at least one schema (anyOf)'
    - 'FieldValueRequired spec.mirror.git: Required value'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"name": "AB"}':
    - 'FieldValueInvalid spec.name: Invalid value: "AB": spec.name in body should match ''^[a-z]+$'''
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"name": "a"}':
    - 'FieldValueInvalid spec.name: Invalid value: "a": spec.name in body should be at least 2 chars long'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"name": "toolong"}':
    - 'FieldValueTooLong spec.name: Too long: may not be more than 5 bytes'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"nonzero": 0}':
    - 'FieldValueInvalid <nil>: Invalid value: "": "spec.nonzero" must not validate the schema (not)'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"port": true}':
    - 'FieldValueTypeInvalid spec.port: Invalid value: "boolean": spec.port in body must be of type integer,string:
      "boolean"'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"ports": [{"name": "a"}, {"name": "a", "port": 1}]}':
    - 'FieldValueDuplicate spec.ports[1]: Duplicate value: {"name":"a"}'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"ports": [{"port": 1}]}':
    - 'FieldValueRequired spec.ports[0].name: Required value'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"quantity": "much"}':
    - 'FieldValueInvalid spec.quantity: Invalid value: "much": spec.quantity in body should match ''^[0-9]+m?$'''
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"replicas": -1}':
    - 'FieldValueInvalid .spec.replicas: Invalid value: -1: should be a non-negative integer'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"since": "yesterday"}':
    - 'FieldValueTypeInvalid spec.since: Invalid value: "yesterday": spec.since in body must be of type date-time:
      "yesterday"'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"source": {"git": "a", "url": "b"}}':
    - 'FieldValueInvalid <nil>: Invalid value: "": "spec.source" must validate one and only one schema (oneOf).
      Found 2 valid alternatives'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"source": {}}':
    - 'FieldValueInvalid <nil>: Invalid value: "": "spec.source" must validate one and only one schema (oneOf).
      Found none valid'
    - 'FieldValueRequired spec.source.git: Required value'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"tags": ["a", "a"]}':
    - 'FieldValueDuplicate spec.tags[1]: Duplicate value: "a"'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"tags": ["a", "b", "c"]}':
    - 'FieldValueTooMany spec.tags: Too many: 3: must have at most 2 items'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"tags": [1]}':
    - 'FieldValueTypeInvalid spec.tags[0]: Invalid value: "integer": spec.tags[0] in body must be of type string:
      "integer"'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"tags": []}':
    - 'FieldValueInvalid spec.tags: Invalid value: 0: spec.tags in body should have at least 1 items'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"template": {"apiVersion": "v1", "kind": "Pod", "metadata": {"labels": {"a": "not valid"}}}}':
    - 'FieldValueInvalid spec.template.metadata.labels: Invalid value: "not valid": a valid label must be an empty
      string or consist of alphanumeric characters, ''-'', ''_'' or ''.'', and must start and end with an alphanumeric
      character (e.g. ''MyValue'',  or ''my_value'',  or ''12345'', regex used for validation is ''(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?'')'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"template": {"apiVersion": "v1"}}':
    - 'FieldValueRequired spec.template.kind: Required value'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"timeout": "long"}':
    - 'FieldValueTypeInvalid spec.timeout: Invalid value: "long": spec.timeout in body must be of type duration:
      "long"'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{}':
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
  create with metadata:
    '{"labels": {"a": "not valid"}}':
    - 'FieldValueInvalid metadata.labels: Invalid value: "not valid": a valid label must be an empty string or consist
      of alphanumeric characters, ''-'', ''_'' or ''.'', and must start and end with an alphanumeric character (e.g.
      ''MyValue'',  or ''my_value'',  or ''12345'', regex used for validation is ''(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?'')'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    '{"name": "Not-Valid"}':
    - 'FieldValueInvalid metadata.name: Invalid value: "Not-Valid": a lowercase RFC 1123 subdomain must consist
      of lower case alphanumeric characters, ''-'' or ''.'', and must start and end with an alphanumeric character
      (e.g. ''example.com'', regex used for validation is ''[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*'')'
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
  update a stored invalid object:
    color, broken spec:
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    color, broken status:
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    color, valid spec: 200
    color, valid status: 200
    count, broken spec:
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    count, broken status:
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    count, valid spec: 200
    count, valid status: 200
    rule, broken spec:
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    rule, broken status:
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    rule, valid spec:
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    rule, valid status: 200
    tags, broken spec:
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    tags, broken status:
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    tags, valid spec: 200
    tags, valid status: 200
    type, broken spec:
    - 'FieldValueInvalid spec: Invalid value: must not be broken'
    type, broken status:
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    type, valid spec: 200
    type, valid status: 200
  update status:
    '{"address": "localhost"}':
    - 'FieldValueTypeInvalid status.address: Invalid value: "localhost": address in body must be of type ipv4: "localhost"'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"color": "pink"}':
    - 'FieldValueNotSupported status.color: Unsupported value: "pink": supported values: "red"'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"count": "one"}':
    - 'FieldValueTypeInvalid status.count: Invalid value: "string": count in body must be of type integer: "string"'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"count": 0}':
    - 'FieldValueInvalid status.count: Invalid value: 0: count in body should be greater than or equal to 1'
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    '{"count": 10}':
    - 'FieldValueInvalid status.count: Invalid value: 10: count in body should be less than or equal to 9'
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    '{"either": 5}':
    - 'FieldValueInvalid status: Invalid value: "": "either" must validate one and only one schema (oneOf). Found
      none valid'
    - 'FieldValueInvalid status.either: Invalid value: 5: either in body should be greater than or equal to 10'
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    '{"even": 1}':
    - 'FieldValueInvalid status.even: Invalid value: 1: even in body should be greater than or equal to 2'
    - 'FieldValueInvalid status.even: Invalid value: 1: even in body should be a multiple of 2'
    - 'FieldValueInvalid status: Invalid value: "": "even" must validate all the schemas (allOf). None validated'
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    '{"even": 3}':
    - 'FieldValueInvalid status.even: Invalid value: 3: even in body should be a multiple of 2'
    - 'FieldValueInvalid status: Invalid value: "": "even" must validate all the schemas (allOf)'
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    '{"labels": {"a": "1", "b": "2"}}':
    - 'FieldValueTooMany status.labels: Too many: 2: must have at most 1 item'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"labels": {}}':
    - 'FieldValueInvalid status.labels: Invalid value: 0: labels in body should have at least 1 properties'
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    '{"letter": "ab"}':
    - 'FieldValueTooLong status.letter: Too long: may not be more than 1 byte'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"mirror": {}}':
    - 'FieldValueInvalid status: Invalid value: "": "mirror" must validate at least one schema (anyOf)'
    - 'FieldValueRequired status.mirror.git: Required value'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"name": "AB"}':
    - 'FieldValueInvalid status.name: Invalid value: "AB": name in body should match ''^[a-z]+$'''
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    '{"name": "a"}':
    - 'FieldValueInvalid status.name: Invalid value: "a": name in body should be at least 2 chars long'
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    '{"name": "toolong"}':
    - 'FieldValueTooLong status.name: Too long: may not be more than 5 bytes'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"nonzero": 0}':
    - 'FieldValueInvalid status: Invalid value: "": "nonzero" must not validate the schema (not)'
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    '{"port": true}':
    - 'FieldValueTypeInvalid status.port: Invalid value: "boolean": port in body must be of type integer,string:
      "boolean"'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"ports": [{"name": "a"}, {"name": "a", "port": 1}]}':
    - 'FieldValueDuplicate status.ports[1]: Duplicate value: {"name":"a"}'
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    '{"ports": [{"port": 1}]}':
    - 'FieldValueRequired status.ports[0].name: Required value'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"quantity": "much"}':
    - 'FieldValueInvalid status.quantity: Invalid value: "much": quantity in body should match ''^[0-9]+m?$'''
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    '{"replicas": -1}':
    - 'FieldValueInvalid .status.replicas: Invalid value: -1: should be a non-negative integer'
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    '{"since": "yesterday"}':
    - 'FieldValueTypeInvalid status.since: Invalid value: "yesterday": since in body must be of type date-time:
      "yesterday"'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"source": {"git": "a", "url": "b"}}':
    - 'FieldValueInvalid status: Invalid value: "": "source" must validate one and only one schema (oneOf). Found
      2 valid alternatives'
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    '{"source": {}}':
    - 'FieldValueInvalid status: Invalid value: "": "source" must validate one and only one schema (oneOf). Found
      none valid'
    - 'FieldValueRequired status.source.git: Required value'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"tags": ["a", "a"]}':
    - 'FieldValueDuplicate status.tags[1]: Duplicate value: "a"'
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    '{"tags": ["a", "b", "c"]}':
    - 'FieldValueTooMany status.tags: Too many: 3: must have at most 2 items'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"tags": [1]}':
    - 'FieldValueTypeInvalid status.tags[0]: Invalid value: "integer": tags[0] in body must be of type string: "integer"'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{"tags": []}':
    - 'FieldValueInvalid status.tags: Invalid value: 0: tags in body should have at least 1 items'
    - 'FieldValueInvalid status: Invalid value: must not be broken'
    '{"timeout": "long"}':
    - 'FieldValueTypeInvalid status.timeout: Invalid value: "long": timeout in body must be of type duration: "long"'
    - 'FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was
      invalid; correct the existing errors to complete validation'
    '{}':
    - 'FieldValueInvalid status: Invalid value: must not be broken'
