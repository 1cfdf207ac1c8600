# Responses of kube-apiserver 1.34.3. test_error_messages.py describes the format.

- path: /api/v1/namespaces/differ/pods
  object: {apiVersion: v1, kind: Pod, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {nodeName: n1, automountServiceAccountToken: false, activeDeadlineSeconds: 600, hostname: web, subdomain: shop, dnsConfig: {nameservers: [10.1.2.3], searches: [example.com], options: [{name: ndots, value: '2'}]}, hostAliases: [{ip: 10.1.2.4, hostnames: [db.example.com]}], imagePullSecrets: [{name: pull}], readinessGates: [{conditionType: example.com/ready}], securityContext: {runAsUser: 1000, fsGroup: 2000, supplementalGroups: [3], seccompProfile: {type: RuntimeDefault}, sysctls: [{name: net.ipv4.tcp_syncookies, value: '1'}]}, initContainers: [{name: side, image: example.com/side, restartPolicy: Always}], containers: [{name: main, image: 'example.com/web:1', command: [serve], ports: [{name: http, containerPort: 80, hostPort: 8080}], env: [{name: A, value: a}, {name: B, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: C, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}}, {name: D, valueFrom: {secretKeyRef: {name: s, key: k}}}], envFrom: [{prefix: P_, configMapRef: {name: c}}], resources: {requests: {cpu: 100m, memory: 64Mi}, limits: {cpu: '1', memory: 64Mi, example.com/gpu: '1'}}, resizePolicy: [{resourceName: cpu, restartPolicy: NotRequired}], livenessProbe: {httpGet: {path: /, port: http, httpHeaders: [{name: X-A, value: a}]}, periodSeconds: 5}, readinessProbe: {tcpSocket: {port: 80}}, startupProbe: {grpc: {port: 81}}, lifecycle: {postStart: {exec: {command: [hello]}}, preStop: {sleep: {seconds: 5}}}, securityContext: {allowPrivilegeEscalation: false, capabilities: {add: [NET_ADMIN], drop: [ALL]}}, volumeMounts: [{name: scratch, mountPath: /var, subPath: a}, {name: config, mountPath: /config, readOnly: true}], volumeDevices: [{name: disk, devicePath: /dev/data}]}], volumes: [{name: scratch, emptyDir: {sizeLimit: 1Gi}}, {name: config, configMap: {name: c, items: [{key: k, path: k, mode: 256}]}}, {name: disk, persistentVolumeClaim: {claimName: data}}]}}
  cases:
    - verb: create
      changes: {spec.volumes.1.downwardAPI: {items: [{path: '123', resourceFieldRef: {resource: abc}}]}}
      code: 422
      message: 'Pod "seed" is invalid: [spec.volumes[1].downwardAPI.resourceFieldRef.containerName: Required value, spec.volumes[1].configMap: Forbidden: may not specify more than 1 volume type, spec.containers[0].volumeMounts[1].name: Not found: "config"]'
    - verb: update
      changes: {spec.containers.0.ports: []}
      code: 422
      message: "Pod \"seed\" is invalid: spec: Forbidden: pod updates may not change fields other than `spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)\n@@ -159,15 +159,7 @@\n    ],\n    \"Args\": null,\n    \"WorkingDir\": \"\",\n-   \"Ports\": [\n-    {\n-     \"Name\": \"http\",\n-     \"HostPort\": 8080,\n-     \"ContainerPort\": 80,\n-     \"Protocol\": \"TCP\",\n-     \"HostIP\": \"\"\n-    }\n-   ],\n+   \"Ports\": [],\n    \"EnvFrom\": [\n     {\n      \"Prefix\": \"P_\",\n"
    - verb: create
      changes: {spec.volumes.1.flocker: {datasetUUID: abc, datasetName: /}}
      code: 422
      message: 'Pod "seed" is invalid: [spec.volumes[1].flocker: Invalid value: "resource": datasetName and datasetUUID can not be specified simultaneously, spec.volumes[1].flocker.datasetName: Invalid value: "/": must not contain ''/'', spec.volumes[1].configMap: Forbidden: may not specify more than 1 volume type, spec.containers[0].volumeMounts[1].name: Not found: "config"]'
    - verb: create
      changes: {spec.containers.0.volumeMounts.1.recursiveReadOnly: abc}
      code: 422
      message: 'Pod "seed" is invalid: spec.containers[0].volumeMounts.recursiveReadOnly: Unsupported value: "abc": supported values: "Disabled", "Enabled", "IfPossible"'
    - verb: create
      changes: {spec.volumes.0.storageos: {volumeName: abc}}
      code: 422
      message: 'Pod "seed" is invalid: [spec.volumes[0].storageos: Forbidden: may not specify more than 1 volume type, spec.containers[0].volumeMounts[0].name: Not found: "scratch"]'
    - verb: create
      changes: {spec.containers.0.env.2.valueFrom.fieldRef: {fieldPath: '2001:DB8:0::1'}}
      code: 422
      message: 'Pod "seed" is invalid: [spec.containers[0].env[2].valueFrom.fieldRef.fieldPath: Invalid value: "2001:DB8:0::1": error converting fieldPath: field label not supported: 2001:DB8:0::1, spec.containers[0].env[2].valueFrom: Invalid value: "": may not have more than one field specified at a time]'
    - verb: create
      changes: {spec.containers.0.resizePolicy.0.restartPolicy: a_b}
      code: 422
      message: 'Pod "seed" is invalid: spec.containers[0].resizePolicy: Unsupported value: "a_b": supported values: "NotRequired", "RestartContainer"'
    - verb: create
      changes: {spec.resources: {claims: [{name: abc, request: abc}]}}
      code: 422
      message: 'Pod "seed" is invalid: [spec.resources.claims: Forbidden: claims may not be set for Resources at pod-level, spec.resources.claims[0]: Not found: "abc": must be one of the names in pod.spec.resourceClaims which is empty]'
    - verb: create
      changes: {spec.volumes.2.secret: {items: [{key: abc, path: abc}], defaultMode: 1}}
      code: 422
      message: 'Pod "seed" is invalid: [spec.volumes[2].secret.secretName: Required value, spec.volumes[2].persistentVolumeClaim: Forbidden: may not specify more than 1 volume type, spec.containers[0].volumeDevices[0].name: Not found: "disk"]'
    - verb: create
      changes: {spec.containers.0.volumeMounts.0.name: ''}
      code: 422
      message: 'Pod "seed" is invalid: [spec.containers[0].volumeMounts[0].name: Required value, spec.containers[0].volumeMounts[0].name: Not found: ""]'
    - verb: create
      changes: {spec.containers.0.env.2.valueFrom.fieldRef: {fieldPath: abc, apiVersion: kubernetes.io/x}}
      code: 422
      message: 'Pod "seed" is invalid: [spec.containers[0].env[2].valueFrom.fieldRef.fieldPath: Invalid value: "abc": error converting fieldPath: unsupported pod version: kubernetes.io/x, spec.containers[0].env[2].valueFrom: Invalid value: "": may not have more than one field specified at a time]'
    - verb: update
      changes: {spec.containers.0.volumeMounts.0.name: '*.example.com'}
      code: 422
      message: "Pod \"seed\" is invalid: [spec.containers[0].volumeMounts[0].name: Not found: \"*.example.com\", spec: Forbidden: pod updates may not change fields other than `spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)\n@@ -252,7 +252,7 @@\n    \"RestartPolicyRules\": null,\n    \"VolumeMounts\": [\n     {\n-     \"Name\": \"scratch\",\n+     \"Name\": \"*.example.com\",\n      \"ReadOnly\": false,\n      \"RecursiveReadOnly\": null,\n      \"MountPath\": \"/var\",\n]"

- path: /api/v1/namespaces/differ/podtemplates
  object: {apiVersion: v1, kind: PodTemplate, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, template: {spec: {containers: [{name: main, image: 'example.com/web:1', resources: {requests: {cpu: 100m}, limits: {memory: 64Mi}}}], volumes: [{name: a, secret: {secretName: s, defaultMode: 256}}, {name: b, hostPath: {path: /data, type: Directory}}, {name: c, downwardAPI: {items: [{path: l, fieldRef: {fieldPath: metadata.labels}}, {path: m, resourceFieldRef: {containerName: main, resource: limits.cpu}}]}}, {name: d, projected: {sources: [{serviceAccountToken: {path: t}}, {configMap: {name: c, items: [{key: k, path: k}]}}]}}, {name: e, ephemeral: {volumeClaimTemplate: {metadata: {labels: {a: b}}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: fast}}}}, {name: f, csi: {driver: csi.example.com, nodePublishSecretRef: {name: s}}}, {name: g, nfs: {server: nfs.example.com, path: /x}}, {name: h, iscsi: {targetPortal: '10.1.2.3:3260', iqn: 'iqn.2020-01.com.example:a', lun: 1}}]}}}
  cases:
    - verb: update
      changes: {template.spec.volumes.2.downwardAPI.items: [{path: abc, fieldRef: {fieldPath: abc}, resourceFieldRef: {resource: abc}}]}
      code: 422
      message: 'PodTemplate "seed" is invalid: [template.spec.volumes[2].downwardAPI.fieldRef.fieldPath: Invalid value: "abc": error converting fieldPath: field label not supported: abc, template.spec.volumes[2].downwardAPI: Invalid value: "resource": fieldRef and resourceFieldRef can not be specified simultaneously]'
    - verb: update
      changes: {template.spec.volumes.5.csi.driver: ''}
      code: 422
      message: 'PodTemplate "seed" is invalid: [template.spec.volumes[5].csi.driver: Required value, template.spec.volumes[5].csi.driver: Invalid value: "": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, ''-'' or ''.'', and must start and end with an alphanumeric character (e.g. ''example.com'', regex used for validation is ''[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*'')]'
    - verb: create
      changes: {template.spec.volumes.7.iscsi.initiatorName: abc}
      code: 422
      message: 'PodTemplate "seed" is invalid: template.spec.volumes[7].iscsi.initiatorname: Invalid value: "abc": must be valid format starting with iqn, eui, or naa'
    - verb: create
      changes: {template.spec.volumes.2.downwardAPI.items.1.resourceFieldRef: {resource: '::ffff:10.1.2.3'}}
      code: 422
      message: 'PodTemplate "seed" is invalid: template.spec.volumes[2].downwardAPI.resourceFieldRef.containerName: Required value'
    - verb: create
      changes: {template.spec.volumes.2.downwardAPI.items.0.resourceFieldRef: {resource: abc, divisor: '1'}}
      code: 422
      message: 'PodTemplate "seed" is invalid: template.spec.volumes[2].downwardAPI: Invalid value: "resource": fieldRef and resourceFieldRef can not be specified simultaneously'
    - verb: create
      changes: {template.spec.volumes.4.secret: {defaultMode: 1}}
      code: 422
      message: 'PodTemplate "seed" is invalid: [template.spec.volumes[4].secret.secretName: Required value, template.spec.volumes[4].ephemeral: Forbidden: may not specify more than 1 volume type]'
    - verb: create
      changes: {template.spec.volumes.2.downwardAPI.items.1.resourceFieldRef.containerName: ''}
      code: 422
      message: 'PodTemplate "seed" is invalid: template.spec.volumes[2].downwardAPI.resourceFieldRef.containerName: Required value'
    - verb: update
      changes: {template.spec.volumes.4.gitRepo: {repository: abc, revision: abc, directory: a/b}}
      code: 422
      message: 'PodTemplate "seed" is invalid: template.spec.volumes[4].ephemeral: Forbidden: may not specify more than 1 volume type'
    - verb: update
      changes: {template.spec.volumes.6.nfs: {}}
      code: 422
      message: 'PodTemplate "seed" is invalid: [template.spec.volumes[6].nfs.server: Required value, template.spec.volumes[6].nfs.path: Required value, template.spec.volumes[6].nfs.path: Invalid value: "": must be an absolute path]'

- path: /api/v1/namespaces/differ/secrets
  object: {apiVersion: v1, kind: Secret, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, immutable: true, data: {a: YWJj}, stringData: {b: text}}
  cases:
    - verb: update
      changes: {"stringData": {"*": "a\n"}}
      code: 422
      message: 'Secret "seed" is invalid: [data: Forbidden: field is immutable when `immutable` is set, data[*]: Invalid value: "*": a valid config key must consist of alphanumeric characters, ''-'', ''_'' or ''.'' (e.g. ''key.name'',  or ''KEY_NAME'',  or ''key-name'', regex used for validation is ''[-._a-zA-Z0-9]+'')]'
    - verb: update
      changes: {"apiVersion": "a\n"}
      code: 400
      message: 'Secret in version "a\n" cannot be handled as a Secret: no kind "Secret" is registered for version "a\n" in scheme "pkg/api/legacyscheme/scheme.go:30"'
    - verb: create
      changes: {data: {.dockerconfigjson: ''}, type: kubernetes.io/dockerconfigjson}
      code: 422
      message: 'Secret "seed" is invalid: data[.dockerconfigjson]: Invalid value: "<secret contents redacted>": unexpected end of JSON input'
    - verb: update
      changes: {data: {apps/v1: YWJj}}
      code: 422
      message: 'Secret "seed" is invalid: [data: Forbidden: field is immutable when `immutable` is set, data[apps/v1]: Invalid value: "apps/v1": a valid config key must consist of alphanumeric characters, ''-'', ''_'' or ''.'' (e.g. ''key.name'',  or ''KEY_NAME'',  or ''key-name'', regex used for validation is ''[-._a-zA-Z0-9]+'')]'
    - verb: update
      changes: {type: []}
      code: 400
      message: 'Secret in version "v1" cannot be handled as a Secret: json: cannot unmarshal array into Go struct field Secret.type of type v1.SecretType'
    - verb: create
      changes: {"kind": "a\n"}
      code: 400
      message: "a\n in version \"v1\" cannot be handled as a Secret: no kind \"a\\n\" is registered for version \"v1\" in scheme \"pkg/api/legacyscheme/scheme.go:30\""

- path: /api/v1/namespaces
  object: {apiVersion: v1, kind: Namespace, metadata: {name: seed, labels: {pod-security.kubernetes.io/warn: baseline}}}
  cases:
    - verb: create
      changes: {"metadata.name": "a\n"}
      code: 422
      message: 'Namespace "a\n" is invalid: [metadata.name: Invalid value: "a\n": a lowercase RFC 1123 label must consist of lower case alphanumeric characters or ''-'', and must start and end with an alphanumeric character (e.g. ''my-name'',  or ''123-abc'', regex used for validation is ''[a-z0-9]([-a-z0-9]*[a-z0-9])?''), metadata.labels: Invalid value: "a\n": a valid label must be an empty string or consist of alphanumeric characters, ''-'', ''_'' or ''.'', and must start and end with an alphanumeric character (e.g. ''MyValue'',  or ''my_value'',  or ''12345'', regex used for validation is ''(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?'')]'
    - verb: create
      changes: {spec: {finalizers: [abc]}}
      code: 422
      message: 'Namespace "seed" is invalid: spec.finalizers: Invalid value: "abc": name is neither a standard finalizer name nor is it fully qualified'
    - verb: create
      changes: {metadata.generateName: 10.1.2.3}
      code: 422
      message: 'Namespace "seed" is invalid: metadata.generateName: Invalid value: "10.1.2.3": must not contain dots'

- path: /api/v1/namespaces/differ/services
  object: {apiVersion: v1, kind: Service, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {type: LoadBalancer, clusterIP: 10.96.0.50, selector: {app: web}, ports: [{name: http, port: 80, targetPort: http, nodePort: 30010, appProtocol: http}, {name: dns, port: 53, protocol: UDP, nodePort: 30011}], externalIPs: [10.1.2.3], externalTrafficPolicy: Local, healthCheckNodePort: 30012, loadBalancerSourceRanges: [10.1.0.0/16], sessionAffinity: ClientIP, sessionAffinityConfig: {clientIP: {timeoutSeconds: 60}}}}
  cases:
    - verb: create
      changes: {spec.type: ExternalName}
      code: 422
      message: 'Service "seed" is invalid: [spec.clusterIPs: Forbidden: may not be set for ExternalName services, spec.externalName: Required value, spec.LoadBalancerSourceRanges: Forbidden: may only be used when `type` is ''LoadBalancer'', spec.externalTrafficPolicy: Invalid value: "Local": may only be set for externally-accessible services, spec.healthCheckNodePort: Invalid value: 30012: may only be set when `type` is ''LoadBalancer'' and `externalTrafficPolicy` is ''Local'']'
    - verb: create
      changes: {spec.healthCheckNodePort: -2147483648}
      code: 422
      message: 'Service "seed" is invalid: spec.healthCheckNodePort: Invalid value: -2147483648: must be between 1 and 65535, inclusive'
    - verb: create
      changes: {metadata: {name: a_b}}
      code: 422
      message: 'Service "a_b" is invalid: metadata.name: Invalid value: "a_b": a DNS-1035 label must consist of lower case alphanumeric characters or ''-'', start with an alphabetic character, and end with an alphanumeric character (e.g. ''my-name'',  or ''abc-123'', regex used for validation is ''[a-z]([-a-z0-9]*[a-z0-9])?'')'
    - verb: create
      changes: {spec.ports.0.name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa}
      code: 422
      message: 'Service "seed" is invalid: spec.ports[0].name: Invalid value: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa": must be no more than 63 characters'
    - verb: update
      changes: {spec.clusterIPs.0: a-}
      code: 422
      message: 'Service "seed" is invalid: [spec.clusterIPs: Invalid value: ["a-"]: first value must match `clusterIP`, spec.clusterIPs[0]: Invalid value: "a-": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)]'

- path: /api/v1/namespaces/differ/endpoints
  object: {apiVersion: v1, kind: Endpoints, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, subsets: [{addresses: [{ip: 10.1.2.3, hostname: a, nodeName: n1, targetRef: {apiVersion: v1, kind: Pod, name: web, namespace: differ, uid: u1}}], notReadyAddresses: [{ip: 10.1.2.4}], ports: [{name: http, port: 80}]}]}
  cases:
    - verb: create
      changes: {subsets.0.ports.0: {}}
      code: 422
      message: 'Endpoints "seed" is invalid: subsets[0].ports[0].port: Invalid value: 0: must be between 1 and 65535, inclusive'
      warnings: [v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice]
    - verb: create
      changes: {subsets.0.notReadyAddresses.0.ip: 7}
      code: 400
      message: 'Endpoints in version "v1" cannot be handled as a Endpoints: json: cannot unmarshal number into Go struct field EndpointAddress.subsets.notReadyAddresses.ip of type string'
      warnings: [v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice]
    - verb: update
      changes: {subsets.0.notReadyAddresses: [{ip: a-, nodeName: abc}]}
      code: 422
      message: 'Endpoints "seed" is invalid: [subsets[0].notReadyAddresses[0].ip: Invalid value: "a-": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff), subsets[0].notReadyAddresses[0].ip: Invalid value: "a-": must be a valid IP address]'
      warnings: [v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice]

- path: /apis/events.k8s.io/v1/namespaces/differ/events
  object: {apiVersion: events.k8s.io/v1, kind: Event, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, regarding: {apiVersion: v1, kind: Pod, name: web, namespace: differ, uid: u1}, reason: Pulled, note: pulled, type: Normal, action: Pull, eventTime: '2020-01-02T03:04:05.000006Z', reportingController: example.com/c, reportingInstance: c1, series: {count: 2, lastObservedTime: '2020-01-02T03:04:05.000006Z'}}
  cases:
    - verb: update
      changes: {eventTime: null}
      code: 422
      message: 'Event "seed" is invalid: eventTime: Invalid value: null: field is immutable'
    - verb: create
      changes: {kind: 1.5}
      code: 400
      message: 'the object provided is unrecognized (must be of type Event): couldn''t get version/kind; json parse error: json: cannot unmarshal number into Go struct field .kind of type string ({"apiVersion":"events.k8s.io/v ...)'
    - verb: create
      changes: {regarding: {apiVersion: abc, name: abc}}
      code: 422
      message: 'Event "seed" is invalid: involvedObject.namespace: Invalid value: "": does not match event.namespace'
    - verb: create
      changes: {deprecatedLastTimestamp: '2019-01-01T00:00:00Z'}
      code: 422
      message: 'Event "seed" is invalid: lastTimestamp: Invalid value: "": needs to be unset'
    - verb: update
      changes: {note: ..}
      code: 422
      message: 'Event "seed" is invalid: message: Invalid value: "..": field is immutable'
    - verb: update
      changes: {deprecatedSource.host: '-1'}
      code: 422
      message: 'Event "seed" is invalid: source: Invalid value: {"Component":"","Host":"-1"}: field is immutable'

- path: /api/v1/namespaces/differ/limitranges
  object: {apiVersion: v1, kind: LimitRange, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {limits: [{type: Container, min: {cpu: 10m}, max: {cpu: '2'}, default: {cpu: '1'}, defaultRequest: {cpu: 500m}, maxLimitRequestRatio: {cpu: '4'}}, {type: PersistentVolumeClaim, max: {storage: 1Ti}}]}}
  cases:
    - verb: update
      changes: {metadata.deletionTimestamp: '0001-01-01T00:00:00Z'}
      code: 422
      message: 'LimitRange "seed" is invalid: metadata.deletionTimestamp: Invalid value: null: field is immutable'
    - verb: update
      changes: {spec.limits.1.defaultRequest: {abc: 1K}}
      code: 400
      message: 'LimitRange in version "v1" cannot be handled as a LimitRange: unable to parse quantity''s suffix'

- path: /api/v1/namespaces/differ/resourcequotas
  object: {apiVersion: v1, kind: ResourceQuota, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {hard: {pods: '10', requests.cpu: '4'}, scopes: [NotTerminating], scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: In, values: [high]}]}}}
  cases:
    - verb: create
      changes: {apiVersion: 1h}
      code: 400
      message: 'ResourceQuota in version "1h" cannot be handled as a ResourceQuota: no kind "ResourceQuota" is registered for version "1h" in scheme "pkg/api/legacyscheme/scheme.go:30"'
    - verb: create
      changes: {spec.scopeSelector.matchExpressions.0: {scopeName: Terminating, operator: DoesNotExist}}
      code: 422
      message: 'ResourceQuota "seed" is invalid: spec.scopeSelector.matchExpressions.operator: Invalid value: "DoesNotExist": must be ''Exists'' when scope is any of ResourceQuotaScopeTerminating, ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity'

- path: /api/v1/nodes
  object: {apiVersion: v1, kind: Node, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {podCIDR: 10.1.2.0/24, podCIDRs: [10.1.2.0/24], providerID: 'x://a', taints: [{key: a, value: b, effect: NoSchedule}]}}
  cases:
    - verb: create
      changes: {spec.podCIDRs: [10.1.2.0/24, abc]}
      code: 422
      message: 'Node "seed" is invalid: [spec.podCIDRs[1]: Invalid value: "abc": must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64), spec.podCIDRs: Internal error: invalid PodCIDRs. failed to check with dual stack with error:invalid CIDR[1]: <nil> (invalid CIDR address: abc), spec.podCIDRs: Invalid value: ["10.1.2.0/24","abc"]: may specify no more than one CIDR for each IP family]'
    - verb: create
      changes: {spec.taints.0.key: 'a:b'}
      code: 422
      message: 'Node "seed" is invalid: metadata.taints[0].key: Invalid value: "a:b": name part must consist of alphanumeric characters, ''-'', ''_'' or ''.'', and must start and end with an alphanumeric character (e.g. ''MyName'',  or ''my.name'',  or ''123-abc'', regex used for validation is ''([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]'')'

- path: /api/v1/persistentvolumes
  object: {apiVersion: v1, kind: PersistentVolume, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], storageClassName: fast, mountOptions: [ro], claimRef: {name: data, namespace: differ}, csi: {driver: csi.example.com, volumeHandle: h, volumeAttributes: {a: b}, nodeStageSecretRef: {name: s, namespace: differ}}}}
  cases:
    - verb: create
      changes: {spec.iscsi: {targetPortal: abc, iqn: abc, lun: 1}}
      code: 422
      message: 'PersistentVolume "seed" is invalid: [spec.iscsi.iqn: Invalid value: "abc": must be valid format, spec.csi: Forbidden: may not specify more than 1 volume type]'
    - verb: create
      changes: {spec: null}
      code: 422
      message: 'PersistentVolume "seed" is invalid: [spec.accessModes: Required value, spec.capacity: Required value, spec.capacity: Unsupported value: null: supported values: "storage", spec: Required value: must specify a volume type]'
    - verb: create
      changes: {spec.local: {path: abc, fsType: 1a}}
      code: 422
      message: 'PersistentVolume "seed" is invalid: [spec.nodeAffinity: Required value: Local volume requires node affinity, spec.csi: Forbidden: may not specify more than 1 volume type]'
    - verb: create
      changes: {spec.nfs: {server: abc, path: abc, readOnly: false}}
      code: 422
      message: 'PersistentVolume "seed" is invalid: [spec.nfs.path: Invalid value: "abc": must be an absolute path, spec.csi: Forbidden: may not specify more than 1 volume type]'
    - verb: create
      changes: {spec.quobyte: {registry: abc, volume: abc}}
      code: 422
      message: 'PersistentVolume "seed" is invalid: [spec.quobyte.registry: Invalid value: "abc": must be a host:port pair or multiple pairs separated by commas, spec.csi: Forbidden: may not specify more than 1 volume type]'
    - verb: update
      changes: {spec.gcePersistentDisk: {pdName: abc, readOnly: true}}
      code: 422
      message: "PersistentVolume \"seed\" is invalid: [spec.csi: Forbidden: may not specify more than 1 volume type, spec.persistentvolumesource: Forbidden: spec.persistentvolumesource is immutable after creation\n@@ -1,5 +1,10 @@\n {\n- \"GCEPersistentDisk\": null,\n+ \"GCEPersistentDisk\": {\n+  \"PDName\": \"abc\",\n+  \"FSType\": \"\",\n+  \"Partition\": 0,\n+  \"ReadOnly\": true\n+ },\n  \"AWSElasticBlockStore\": null,\n  \"HostPath\": null,\n  \"Glusterfs\": null,\n]"

- path: /api/v1/namespaces/differ/persistentvolumeclaims
  object: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: fast, volumeName: v, selector: {matchLabels: {app: web}, matchExpressions: [{key: app, operator: In, values: [web, db]}]}, dataSource: {kind: PersistentVolumeClaim, name: old}}}
  cases:
    - verb: update
      changes: {spec: {}}
      code: 422
      message: "PersistentVolumeClaim \"seed\" is invalid: [spec.accessModes: Required value: at least 1 access mode is required, spec.resources[storage]: Required value, spec: Forbidden: spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims\n@@ -1,41 +1,14 @@\n {\n- \"AccessModes\": [\n-  \"ReadWriteOnce\"\n- ],\n- \"Selector\": {\n-  \"matchLabels\": {\n-   \"app\": \"web\"\n-  },\n-  \"matchExpressions\": [\n-   {\n-    \"key\": \"app\",\n-    \"operator\": \"In\",\n-    \"values\": [\n-     \"web\",\n-     \"db\"\n-    ]\n-   }\n-  ]\n- },\n+ \"AccessModes\": null,\n+ \"Selector\": null,\n  \"Resources\": {\n   \"Limits\": null,\n-  \"Requests\": {\n-   \"storage\": \"1Gi\"\n-  }\n+  \"Requests\": null\n  },\n- \"VolumeName\": \"v\",\n- \"StorageClassName\": \"fast\",\n+ \"VolumeName\": \"\",\n+ \"StorageClassName\": null,\n  \"VolumeMode\": \"Filesystem\",\n- \"DataSource\": {\n-  \"APIGroup\": null,\n-  \"Kind\": \"PersistentVolumeClaim\",\n-  \"Name\": \"old\"\n- },\n- \"DataSourceRef\": {\n-  \"APIGroup\": null,\n-  \"Kind\": \"PersistentVolumeClaim\",\n-  \"Name\": \"old\",\n-  \"Namespace\": null\n- },\n+ \"DataSource\": null,\n+ \"DataSourceRef\": null,\n  \"VolumeAttributesClassName\": null\n }\n, spec.resources.requests.storage: Forbidden: field can not be less than status.capacity]"
    - verb: update
      changes: {spec.dataSource: {}}
      code: 422
      message: "PersistentVolumeClaim \"seed\" is invalid: [spec.dataSource.name: Required value, spec.dataSource.kind: Required value, spec.dataSource: Invalid value: \"\": must be 'PersistentVolumeClaim' when referencing the default apiGroup, spec: Invalid value: {}: must match dataSourceRef, spec: Forbidden: spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims\n@@ -28,8 +28,8 @@\n  \"VolumeMode\": \"Filesystem\",\n  \"DataSource\": {\n   \"APIGroup\": null,\n-  \"Kind\": \"PersistentVolumeClaim\",\n-  \"Name\": \"old\"\n+  \"Kind\": \"\",\n+  \"Name\": \"\"\n  },\n  \"DataSourceRef\": {\n   \"APIGroup\": null,\n]"
    - verb: update
      changes: {spec.resources: null}
      code: 422
      message: "PersistentVolumeClaim \"seed\" is invalid: [spec.resources[storage]: Required value, spec: Forbidden: spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims\n@@ -19,9 +19,7 @@\n  },\n  \"Resources\": {\n   \"Limits\": null,\n-  \"Requests\": {\n-   \"storage\": \"1Gi\"\n-  }\n+  \"Requests\": null\n  },\n  \"VolumeName\": \"v\",\n  \"StorageClassName\": \"fast\",\n, spec.resources.requests.storage: Forbidden: field can not be less than status.capacity]"
    - verb: create
      changes: {spec.selector.matchExpressions.0.operator: ''}
      code: 422
      message: 'PersistentVolumeClaim "seed" is invalid: spec.selector.matchExpressions[0].operator: Invalid value: "": not a valid selector operator'
    - verb: create
      changes: {spec.dataSourceRef: {kind: abc, name: abc, apiGroup: 1a}}
      code: 422
      message: 'PersistentVolumeClaim "seed" is invalid: spec: Invalid value: {}: must match dataSourceRef'
    - verb: update
      changes: {spec.selector.matchExpressions: [{key: abc, operator: abc}]}
      code: 422
      message: "PersistentVolumeClaim \"seed\" is invalid: [spec.selector.matchExpressions[0].operator: Invalid value: \"abc\": not a valid selector operator, spec: Forbidden: spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims\n@@ -8,12 +8,8 @@\n   },\n   \"matchExpressions\": [\n    {\n-    \"key\": \"app\",\n-    \"operator\": \"In\",\n-    \"values\": [\n-     \"web\",\n-     \"db\"\n-    ]\n+    \"key\": \"abc\",\n+    \"operator\": \"abc\"\n    }\n   ]\n  },\n]"

- path: /api/v1/namespaces/differ/replicationcontrollers
  object: {apiVersion: v1, kind: ReplicationController, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {replicas: 2, selector: {app: web}, template: {metadata: {labels: {app: web}}, spec: {containers: [{name: main, image: 'example.com/web:1', resources: {requests: {cpu: 100m}, limits: {memory: 64Mi}}}]}}}}
  cases:
    - verb: create
      changes: {spec.template.spec.containers.0.resizePolicy: [{resourceName: abc, restartPolicy: 127.0.0.1}]}
      code: 422
      message: 'ReplicationController "seed" is invalid: [spec.template.spec.containers[0].resizePolicy: Unsupported value: "abc": supported values: "cpu", "memory", spec.template.spec.containers[0].resizePolicy: Unsupported value: "127.0.0.1": supported values: "NotRequired", "RestartContainer"]'
    - verb: create
      changes: {spec.template.spec.ephemeralContainers: [{name: abc, workingDir: abc}]}
      code: 422
      message: 'ReplicationController "seed" is invalid: [spec.template.spec.ephemeralContainers[0].image: Required value, spec.template.spec.ephemeralContainers: Forbidden: ephemeral containers not allowed in pod template]'
    - verb: update
      changes: {spec.template.spec.containers.0.envFrom: [{prefix: abc}]}
      code: 422
      message: 'ReplicationController "seed" is invalid: spec.template.spec.containers[0].envFrom: Invalid value: "": must specify one of: `configMapRef` or `secretRef`'

- path: /apis/apps/v1/namespaces/differ/controllerrevisions
  object: {apiVersion: apps/v1, kind: ControllerRevision, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, revision: 1, data: {a: b}}
  cases:
    - verb: create
      changes: {kind: 'https://example.com/a?b'}
      code: 400
      message: 'https://example.com/a?b in version "v1" cannot be handled as a ControllerRevision: no kind "https://example.com/a?b" is registered for version "apps/v1" in scheme "pkg/api/legacyscheme/scheme.go:30"'

- path: /apis/apps/v1/namespaces/differ/deployments
  object: {apiVersion: apps/v1, kind: Deployment, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {replicas: 2, minReadySeconds: 5, selector: {matchLabels: {app: web}, matchExpressions: [{key: app, operator: In, values: [web, db]}]}, template: {metadata: {labels: {app: web}}, spec: {containers: [{name: main, image: 'example.com/web:1', resources: {requests: {cpu: 100m}, limits: {memory: 64Mi}}}]}}, strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}}}
  cases:
    - verb: create
      changes: {spec.template.spec.resources: {limits: {abc: '1'}}}
      code: 422
      message: 'Deployment.apps "seed" is invalid: spec.template.spec.resources.limits[abc]: Invalid value: "abc": must be a standard resource type or fully qualified'

- path: /apis/apps/v1/namespaces/differ/replicasets
  object: {apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {replicas: 2, selector: {matchLabels: {app: web}, matchExpressions: [{key: app, operator: In, values: [web, db]}]}, template: {metadata: {labels: {app: web}}, spec: {containers: [{name: main, image: 'example.com/web:1', resources: {requests: {cpu: 100m}, limits: {memory: 64Mi}}}]}}}}
  cases:
    - verb: update
      changes: {spec.template.spec.containers.0.env: [{name: example.com/x, valueFrom: {fieldRef: {fieldPath: abc, apiVersion: abc}, resourceFieldRef: {resource: abc, containerName: abc, divisor: '1'}, fileKeyRef: {volumeName: abc, path: abc, key: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa}}, value: abc}]}
      code: 422
      message: 'ReplicaSet.apps "seed" is invalid: [spec.template.spec.containers[0].env[0].valueFrom.fieldRef.fieldPath: Invalid value: "abc": error converting fieldPath: unsupported pod version: abc, spec.template.spec.containers[0].env[0].valueFrom.resourceFieldRef.resource: Unsupported value: "abc": supported values: "limits.cpu", "limits.ephemeral-storage", "limits.memory", "requests.cpu", "requests.ephemeral-storage", "requests.memory", spec.template.spec.containers[0].env[0].valueFrom: Invalid value: "": may not be specified when `value` is not empty]'
    - verb: create
      changes: {spec.template.spec.restartPolicy: 'true'}
      code: 422
      message: 'ReplicaSet.apps "seed" is invalid: [spec.template.spec.restartPolicy: Unsupported value: "true": supported values: "Always", "OnFailure", "Never", spec.template.spec.restartPolicy: Unsupported value: "true": supported values: "Always"]'

- path: /apis/apps/v1/namespaces/differ/daemonsets
  object: {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {selector: {matchLabels: {app: web}, matchExpressions: [{key: app, operator: In, values: [web, db]}]}, template: {metadata: {labels: {app: web}}, spec: {containers: [{name: main, image: 'example.com/web:1', resources: {requests: {cpu: 100m}, limits: {memory: 64Mi}}}]}}, updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 10%}}}}
  cases:
    - verb: create
      changes: {spec.template.spec.tolerations: [{operator: Exists, value: abc, tolerationSeconds: 1}]}
      code: 422
      message: 'DaemonSet.apps "seed" is invalid: [spec.template.spec.tolerations[0].effect: Invalid value: "": effect must be ''NoExecute'' when `tolerationSeconds` is set, spec.template.spec.tolerations[0].operator: Invalid value: "abc": value must be empty when `operator` is ''Exists'']'
    - verb: create
      changes: {spec.template.spec.resourceClaims: [{name: abc}]}
      code: 422
      message: 'DaemonSet.apps "seed" is invalid: spec.template.spec.resourceClaims[0]: Invalid value: {"Name":"abc","ResourceClaimName":null,"ResourceClaimTemplateName":null}: must specify one of: `resourceClaimName`, `resourceClaimTemplateName`'
    - verb: update
      changes: {spec.updateStrategy.type: Ready}
      code: 422
      message: 'DaemonSet.apps "seed" is invalid: spec.updateStrategy: Unsupported value: {"Type":"Ready","RollingUpdate":{"MaxUnavailable":"10%","MaxSurge":0}}: supported values: "RollingUpdate", "OnDelete"'
    - verb: update
      changes: {"spec.selector.matchExpressions.0.operator": "a\n"}
      code: 422
      message: 'DaemonSet.apps "seed" is invalid: [spec.selector: Invalid value: {"matchLabels":{"app":"web"},"matchExpressions":[{"key":"app","operator":"a\n","values":["web","db"]}]}: field is immutable, spec.selector.matchExpressions[0].operator: Invalid value: "a\n": not a valid selector operator]'

- path: /apis/apps/v1/namespaces/differ/statefulsets
  object: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {replicas: 2, serviceName: web, selector: {matchLabels: {app: web}, matchExpressions: [{key: app, operator: In, values: [web, db]}]}, template: {metadata: {labels: {app: web}}, spec: {containers: [{name: main, image: 'example.com/web:1', resources: {requests: {cpu: 100m}, limits: {memory: 64Mi}}}]}}, ordinals: {start: 1}, updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 1}}, volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: fast}}]}}
  cases:
    - verb: create
      changes: {spec.selector.matchExpressions.0.operator: ''}
      code: 422
      message: 'StatefulSet.apps "seed" is invalid: [spec.selector.matchExpressions[0].operator: Invalid value: "": not a valid selector operator, spec.selector: Invalid value: {"matchLabels":{"app":"web"},"matchExpressions":[{"key":"app","operator":"","values":["web","db"]}]}]'
    - verb: update
      changes: {spec.volumeClaimTemplates.0.spec.accessModes.0: /abs}
      code: 422
      message: 'StatefulSet.apps "seed" is invalid: spec: Forbidden: updates to statefulset spec for fields other than ''replicas'', ''ordinals'', ''template'', ''updateStrategy'', ''revisionHistoryLimit'', ''persistentVolumeClaimRetentionPolicy'' and ''minReadySeconds'' are forbidden'

- path: /apis/batch/v1/namespaces/differ/jobs
  object: {apiVersion: batch/v1, kind: Job, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {completionMode: Indexed, completions: 4, parallelism: 2, backoffLimitPerIndex: 1, maxFailedIndexes: 2, podFailurePolicy: {rules: [{action: FailIndex, onExitCodes: {containerName: main, operator: In, values: [1, 2]}}, {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: 'True'}]}]}, successPolicy: {rules: [{succeededIndexes: 0-2, succeededCount: 2}]}, template: {metadata: {labels: {app: web}}, spec: {restartPolicy: Never, containers: [{name: main, image: 'example.com/web:1', resources: {requests: {cpu: 100m}, limits: {memory: 64Mi}}}]}}}}
  cases:
    - verb: create
      changes: {spec.template.spec.containers.0: {name: abc}}
      code: 422
      message: 'Job.batch "seed" is invalid: [spec.podFailurePolicy.rules[0].onExitCodes.containerName: Invalid value: "main": must be one of the container or initContainer names in the pod template, spec.template.spec.containers[0].image: Required value]'

- path: /apis/batch/v1/namespaces/differ/cronjobs
  object: {apiVersion: batch/v1, kind: CronJob, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {schedule: '*/5 1-3 * * mon', timeZone: Europe/Paris, startingDeadlineSeconds: 60, jobTemplate: {spec: {backoffLimit: 2, template: {metadata: {labels: {app: web}}, spec: {restartPolicy: Never, containers: [{name: main, image: 'example.com/web:1', resources: {requests: {cpu: 100m}, limits: {memory: 64Mi}}}]}}}}}}
  cases:
    - verb: create
      changes: {spec.jobTemplate.spec.manualSelector: true}
      code: 422
      message: 'CronJob.batch "seed" is invalid: spec.jobTemplate.spec.manualSelector: Unsupported value: true: supported values: "nil", "false"'
    - verb: create
      changes: {spec.jobTemplate.spec.template.spec.dnsPolicy: abc}
      code: 422
      message: 'CronJob.batch "seed" is invalid: spec.jobTemplate.spec.template.spec.dnsPolicy: Unsupported value: "abc": supported values: "ClusterFirstWithHostNet", "ClusterFirst", "Default", "None"'

- path: /apis/autoscaling/v2/namespaces/differ/horizontalpodautoscalers
  object: {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, minReplicas: 2, maxReplicas: 5, metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}, {type: Pods, pods: {metric: {name: rate}, target: {type: AverageValue, averageValue: '10'}}}, {type: Object, object: {describedObject: {kind: Service, name: web}, metric: {name: hits}, target: {type: Value, value: 1k}}}, {type: External, external: {metric: {name: queue, selector: {matchLabels: {a: b}}}, target: {type: Value, value: '5'}}}], behavior: {scaleDown: {stabilizationWindowSeconds: 60, policies: [{type: Percent, value: 10, periodSeconds: 60}]}}}}
  cases:
    - verb: create
      changes: {spec.metrics.0.type: ContainerResource}
      code: 422
      message: 'HorizontalPodAutoscaler.autoscaling "seed" is invalid: spec.metrics[0].containerResource: Required value: must populate information for the given metric source'
    - verb: create
      changes: {spec.metrics.1.pods.target: {type: abc}}
      code: 422
      message: 'HorizontalPodAutoscaler.autoscaling "seed" is invalid: [spec.metrics[1].pods.target.type: Invalid value: "abc": must be either Utilization, Value, or AverageValue, spec.metrics[1].pods.target.averageValue: Required value: must specify a positive target averageValue]'
    - verb: update
      changes: {spec.metrics.0.external: {metric: {name: abc}, target: {type: '-1', value: '1'}}}
      code: 422
      message: 'HorizontalPodAutoscaler.autoscaling "seed" is invalid: [spec.metrics[0].external.target.type: Invalid value: "-1": must be either Utilization, Value, or AverageValue, spec.metrics[0].external: Forbidden: must populate the given metric source only]'

- path: /apis/policy/v1/namespaces/differ/poddisruptionbudgets
  object: {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {minAvailable: 50%, selector: {matchLabels: {app: web}, matchExpressions: [{key: app, operator: In, values: [web, db]}]}}}
  cases:
    - verb: create
      changes: {kind: ..}
      code: 400
      message: '.. in version "v1" cannot be handled as a PodDisruptionBudget: no kind ".." is registered for version "policy/v1" in scheme "pkg/api/legacyscheme/scheme.go:30"'
    - verb: create
      changes: {spec.maxUnavailable: 80}
      code: 422
      message: 'PodDisruptionBudget.policy "seed" is invalid: spec: Invalid value: {"MinAvailable":"50%","Selector":{"matchLabels":{"app":"web"},"matchExpressions":[{"key":"app","operator":"In","values":["web","db"]}]},"MaxUnavailable":80,"UnhealthyPodEvictionPolicy":null}: minAvailable and maxUnavailable cannot be both set'
    - verb: update
      changes: {spec.maxUnavailable: 80}
      code: 422
      message: 'PodDisruptionBudget.policy "seed" is invalid: spec: Invalid value: {"MinAvailable":"50%","Selector":{"matchLabels":{"app":"web"},"matchExpressions":[{"key":"app","operator":"In","values":["web","db"]}]},"MaxUnavailable":80,"UnhealthyPodEvictionPolicy":null}: minAvailable and maxUnavailable cannot be both set'

- path: /apis/scheduling.k8s.io/v1/priorityclasses
  object: {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, value: 1000, description: high}
  cases:
    - verb: create
      changes: {kind: "\xE9"}
      code: 400
      message: "\xE9 in version \"v1\" cannot be handled as a PriorityClass: no kind \"\xE9\" is registered for version \"scheduling.k8s.io/v1\" in scheme \"pkg/api/legacyscheme/scheme.go:30\""
    - verb: update
      changes: {value: 0}
      code: 422
      message: 'PriorityClass.scheduling.k8s.io "seed" is invalid: value: Forbidden: may not be changed in an update.'

- path: /apis/node.k8s.io/v1/runtimeclasses
  object: {apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, handler: runc, overhead: {podFixed: {cpu: 10m}}, scheduling: {nodeSelector: {a: b}, tolerations: [{key: a, operator: Exists}]}}
  cases:
    - verb: create
      changes: {handler: ''}
      code: 422
      message: 'RuntimeClass.node.k8s.io "seed" is invalid: handler: Invalid value: "": a lowercase RFC 1123 label must consist of lower case alphanumeric characters or ''-'', and must start and end with an alphanumeric character (e.g. ''my-name'',  or ''123-abc'', regex used for validation is ''[a-z0-9]([-a-z0-9]*[a-z0-9])?'')'
    - verb: create
      changes: {scheduling.tolerations: [{}]}
      code: 422
      message: 'RuntimeClass.node.k8s.io "seed" is invalid: scheduling.tolerations.tolerations[0].operator: Invalid value: "": operator must be Exists when `key` is empty, which means "match all values and all keys"'
    - verb: update
      changes: {scheduling.tolerations.0.key: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa}
      code: 422
      message: 'RuntimeClass.node.k8s.io "seed" is invalid: scheduling.tolerations.tolerations[0].key: Invalid value: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa": name part must be no more than 63 characters'

- path: /apis/networking.k8s.io/v1/namespaces/differ/ingresses
  object: {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {ingressClassName: edge, defaultBackend: {resource: {apiGroup: example.com, kind: Bucket, name: b}}, tls: [{hosts: [shop.example.com], secretName: tls}], rules: [{host: shop.example.com, http: {paths: [{path: /a, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}}
  cases:
    - verb: create
      changes: {kind: /}
      code: 400
      message: '/ in version "v1" cannot be handled as a Ingress: no kind "/" is registered for version "networking.k8s.io/v1" in scheme "pkg/api/legacyscheme/scheme.go:30"'

- path: /apis/networking.k8s.io/v1/namespaces/differ/networkpolicies
  object: {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {podSelector: {matchLabels: {app: web}, matchExpressions: [{key: app, operator: In, values: [web, db]}]}, ingress: [{from: [{podSelector: {}, namespaceSelector: {matchLabels: {a: b}}}], ports: [{port: http}]}], egress: [{to: [{ipBlock: {cidr: 10.1.0.0/16, except: [10.1.2.0/24]}}], ports: [{protocol: UDP, port: 53, endPort: 60}]}]}}
  cases:
    - verb: update
      changes: {spec.egress.0.ports.0.port: 0%}
      code: 422
      message: 'NetworkPolicy.networking.k8s.io "seed" is invalid: [spec.egress[0].ports[0].endPort: Invalid value: 60: may not be specified when `port` is non-numeric, spec.egress[0].ports[0].port: Invalid value: "0%": must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-), spec.egress[0].ports[0].port: Invalid value: "0%": must contain at least one letter (a-z)]'
    - verb: create
      changes: {spec.ingress.0.from.0.ipBlock: {cidr: abc, except: [abc]}}
      code: 422
      message: 'NetworkPolicy.networking.k8s.io "seed" is invalid: [spec.ingress[0].from[0].ipBlock.cidr: Invalid value: "abc": must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64), spec.ingress[0].from[0]: Forbidden: may not specify both ipBlock and another peer]'
    - verb: create
      changes: {spec.egress.0.to.0.ipBlock: {cidr: abc, except: [abc]}}
      code: 422
      message: 'NetworkPolicy.networking.k8s.io "seed" is invalid: spec.egress[0].to[0].ipBlock.cidr: Invalid value: "abc": must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)'
    - verb: update
      changes: {spec.egress.0.ports.0.port: 65536}
      code: 422
      message: 'NetworkPolicy.networking.k8s.io "seed" is invalid: [spec.egress[0].ports[0].port: Invalid value: 65536: must be between 1 and 65535, inclusive, spec.egress[0].ports[0].endPort: Invalid value: 65536: must be greater than or equal to `port`]'

- path: /apis/networking.k8s.io/v1/ipaddresses
  object: {apiVersion: networking.k8s.io/v1, kind: IPAddress, metadata: {name: 10.200.0.5}, spec: {parentRef: {group: example.com, resource: things, namespace: differ, name: a}}}
  cases:
    - verb: create
      changes: {metadata.generation: -1}
      code: 422
      message: 'IPAddress.networking.k8s.io "10.200.0.5" is invalid: metadata.generation: Invalid value: -1: must be greater than or equal to 0'
    - verb: create
      changes: {kind: 0.0.0.0}
      code: 400
      message: '0.0.0.0 in version "v1" cannot be handled as a IPAddress: no kind "0.0.0.0" is registered for version "networking.k8s.io/v1" in scheme "pkg/api/legacyscheme/scheme.go:30"'
    - verb: update
      changes: {spec.parentRef.namespace: example.com/x}
      code: 422
      message: 'IPAddress.networking.k8s.io "10.200.0.5" is invalid: [spec.parentRef.namespace: Invalid value: "example.com/x": may not contain ''/'', spec.parentRef: Invalid value: {"Group":"example.com","Resource":"things","Namespace":"example.com/x","Name":"a"}: field is immutable]'

- path: /apis/networking.k8s.io/v1/servicecidrs
  object: {apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {cidrs: [10.201.0.0/24]}}
  cases:
    - verb: update
      changes: {spec.cidrs: [10.201.0.0/24, 10.201.0.0/24]}
      code: 422
      message: 'ServiceCIDR.networking.k8s.io "seed" is invalid: spec.cidrs: Invalid value: ["10.201.0.0/24","10.201.0.0/24"]: may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64'

- path: /apis/rbac.authorization.k8s.io/v1/clusterroles
  object: {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, aggregationRule: {clusterRoleSelectors: [{matchLabels: {app: web}, matchExpressions: [{key: app, operator: In, values: [web, db]}]}]}, rules: [{nonResourceURLs: [/healthz], verbs: [get]}, {apiGroups: [apps], resources: ['*'], verbs: [list]}]}
  cases:
    - verb: create
      changes: {aggregationRule.clusterRoleSelectors.0.matchExpressions.0.operator: 127.0.0.1}
      code: 422
      message: 'ClusterRole.rbac.authorization.k8s.io "seed" is invalid: [aggregationRule.clusterRoleSelectors[0].matchExpressions[0].operator: Invalid value: "127.0.0.1": not a valid selector operator, aggregationRule.clusterRoleSelectors[0]: Invalid value: null: invalid label selector.]'
    - verb: update
      changes: {aggregationRule.clusterRoleSelectors.0.matchExpressions.0.values: []}
      code: 422
      message: 'ClusterRole.rbac.authorization.k8s.io "seed" is invalid: [aggregationRule.clusterRoleSelectors[0].matchExpressions[0].values: Required value: must be specified when `operator` is ''In'' or ''NotIn'', aggregationRule.clusterRoleSelectors[0]: Invalid value: null: invalid label selector.]'

- path: /apis/rbac.authorization.k8s.io/v1/namespaces/differ/rolebindings
  object: {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, subjects: [{kind: ServiceAccount, name: default, namespace: differ}, {kind: User, name: ada, apiGroup: rbac.authorization.k8s.io}, {kind: Group, name: staff}], roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: r}}
  cases:
    - verb: create
      changes: {subjects.2: {}}
      code: 422
      message: 'RoleBinding.rbac.authorization.k8s.io "seed" is invalid: [subjects[2].name: Required value, subjects[2].kind: Unsupported value: "": supported values: "ServiceAccount", "User", "Group"]'
    - verb: update
      changes: {roleRef.apiGroup: UPPER}
      code: 422
      message: 'RoleBinding.rbac.authorization.k8s.io "seed" is invalid: [roleRef.apiGroup: Unsupported value: "UPPER": supported values: "rbac.authorization.k8s.io", roleRef: Invalid value: {"APIGroup":"UPPER","Kind":"Role","Name":"r"}: cannot change roleRef]'
    - verb: update
      changes: {roleRef: {apiGroup: abc, kind: abc, name: abc}}
      code: 422
      message: 'RoleBinding.rbac.authorization.k8s.io "seed" is invalid: [roleRef.apiGroup: Unsupported value: "abc": supported values: "rbac.authorization.k8s.io", roleRef.kind: Unsupported value: "abc": supported values: "Role", "ClusterRole", roleRef: Invalid value: {"APIGroup":"abc","Kind":"abc","Name":"abc"}: cannot change roleRef]'

- path: /apis/rbac.authorization.k8s.io/v1/clusterrolebindings
  object: {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, subjects: [{kind: ServiceAccount, name: default, namespace: differ}, {kind: User, name: ada, apiGroup: rbac.authorization.k8s.io}, {kind: Group, name: staff}], roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: r}}
  cases:
    - verb: update
      changes: {roleRef.name: /a/../b}
      code: 422
      message: 'ClusterRoleBinding.rbac.authorization.k8s.io "seed" is invalid: [roleRef.name: Invalid value: "/a/../b": may not contain ''/'', roleRef: Invalid value: {"APIGroup":"rbac.authorization.k8s.io","Kind":"ClusterRole","Name":"/a/../b"}: cannot change roleRef]'

- path: /apis/authentication.k8s.io/v1/tokenreviews
  object: {apiVersion: authentication.k8s.io/v1, kind: TokenReview, spec: {token: nothing, audiences: [shop]}}
  cases:
    - verb: create
      changes: {kind: a b}
      code: 400
      message: 'a b in version "v1" cannot be handled as a TokenReview: no kind "a b" is registered for version "authentication.k8s.io/v1" in scheme "pkg/api/legacyscheme/scheme.go:30"'

- path: /apis/authorization.k8s.io/v1/subjectaccessreviews
  object: {apiVersion: authorization.k8s.io/v1, kind: SubjectAccessReview, spec: {user: ada, groups: [staff], extra: {a: [b]}, resourceAttributes: {group: apps, resource: deployments, verb: list, namespace: differ, labelSelector: {requirements: [{key: a, operator: Exists}]}}}}
  cases:
    - verb: create
      changes: {spec.nonResourceAttributes: {}}
      code: 422
      message: '.authorization.k8s.io "" is invalid: spec.nonResourceAttributes: Invalid value: {"Path":"","Verb":""}: cannot be specified in combination with resourceAttributes'
    - verb: create
      changes: {spec.resourceAttributes.labelSelector.rawSelector: abc}
      code: 422
      message: '.authorization.k8s.io "" is invalid: spec.resourceAttributes.labelSelector.rawSelector: Invalid value: "abc": may not specified at the same time as requirements'

- path: /apis/authorization.k8s.io/v1/namespaces/differ/localsubjectaccessreviews
  object: {apiVersion: authorization.k8s.io/v1, kind: LocalSubjectAccessReview, metadata: {namespace: differ}, spec: {user: ada, resourceAttributes: {group: apps, resource: deployments, verb: list, namespace: differ, labelSelector: {requirements: [{key: a, operator: Exists}]}}}}
  cases:
    - verb: create
      changes: {spec.resourceAttributes.labelSelector.requirements.0.values: [abc]}
      code: 422
      message: '.authorization.k8s.io "" is invalid: spec.resourceAttributes.labelSelector.requirements[0].values: Forbidden: may not be specified when `operator` is ''Exists'' or ''DoesNotExist'''
    - verb: create
      changes: {spec.resourceAttributes.labelSelector.requirements: []}
      code: 422
      message: '.authorization.k8s.io "" is invalid: spec.resourceAttributes.labelSelector.requirements: Required value: when spec.resourceAttributes.labelSelector is specified, requirements or rawSelector is required'

- path: /apis/authorization.k8s.io/v1/selfsubjectaccessreviews
  object: {apiVersion: authorization.k8s.io/v1, kind: SelfSubjectAccessReview, spec: {nonResourceAttributes: {path: /healthz, verb: get}}}
  cases:
    - verb: create
      changes: {spec: {}}
      code: 422
      message: '.authorization.k8s.io "" is invalid: spec.resourceAttributes: Invalid value: null: exactly one of nonResourceAttributes or resourceAttributes must be specified'

- path: /apis/authorization.k8s.io/v1/selfsubjectrulesreviews
  object: {apiVersion: authorization.k8s.io/v1, kind: SelfSubjectRulesReview, spec: {namespace: differ}}
  cases:
    - verb: create
      changes: {kind: 1a}
      code: 400
      message: '1a in version "v1" cannot be handled as a SelfSubjectRulesReview: no kind "1a" is registered for version "authorization.k8s.io/v1" in scheme "pkg/api/legacyscheme/scheme.go:30"'

- path: /apis/certificates.k8s.io/v1/certificatesigningrequests
  object: {apiVersion: certificates.k8s.io/v1, kind: CertificateSigningRequest, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {signerName: example.com/signer, usages: [digital signature, client auth], expirationSeconds: 3600, request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHTk1FRUNBUUF3RGpFTU1Bb0dBMVVFQXd3RFlXUmhNQ293QlFZREsyVndBeUVBM0E3a2cwZzdCVis4Zzg1MQpCb1BzTWFMOVdWbjdvZUUrdko0R20zTklscktnQURBRkJnTXJaWEFEUVFER1dhTDBpZ2F0SkhLRVhINm9HOVMvCm5zY3FiNG4yOHg5Z1d4K2tWR1ZpcEd5dHlja2pNZ1N0ZWlVSWQ2WkxrNkxXckcyY0NKTVlob2VVVkVzYXlMTUMKLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==}}
  cases:
    - verb: create
      changes: {spec: {}}
      code: 422
      message: 'CertificateSigningRequest.certificates.k8s.io "seed" is invalid: [spec.request: Invalid value: null: PEM block type must be CERTIFICATE REQUEST, spec.usages: Required value, spec.signerName: Required value]'

- path: /apis/storage.k8s.io/v1/csidrivers
  object: {apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {volumeLifecycleModes: [Persistent], tokenRequests: [{audience: a, expirationSeconds: 3600}]}}
  cases:
    - verb: update
      changes: {spec.volumeLifecycleModes: [aaaaaaaaaaaaaaaa]}
      code: 422
      message: 'CSIDriver.storage.k8s.io "seed" is invalid: [spec.volumeLifecycleModes: Unsupported value: "aaaaaaaaaaaaaaaa": supported values: "Persistent", "Ephemeral", spec.volumeLifecycleModes: Invalid value: ["aaaaaaaaaaaaaaaa"]: field is immutable]'

- path: /apis/storage.k8s.io/v1/volumeattachments
  object: {apiVersion: storage.k8s.io/v1, kind: VolumeAttachment, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {attacher: csi.example.com, nodeName: n1, source: {persistentVolumeName: v}}}
  cases:
    - verb: create
      changes: {spec.source: {inlineVolumeSpec: {hostPath: {path: abc}, storageClassName: abc}}}
      code: 422
      message: 'VolumeAttachment.storage.k8s.io "seed" is invalid: [spec.source.inlineVolumeSpec.csi: Required value: has to be specified in the context of inline volumes, spec.source.inlineVolumeSpec.accessModes: Required value, spec.source.inlineVolumeSpec.storageClassName: Forbidden: may not be specified in the context of inline volumes]'
    - verb: create
      changes: {spec.source.inlineVolumeSpec: {nfs: {server: abc, path: abc, readOnly: true}, vsphereVolume: {volumePath: abc}, photonPersistentDisk: {pdID: abc, fsType: abc}}}
      code: 422
      message: 'VolumeAttachment.storage.k8s.io "seed" is invalid: spec.source: Forbidden: must specify exactly one of inlineVolumeSpec and persistentVolumeName'
    - verb: update
      changes: {spec.attacher: ''}
      code: 422
      message: 'VolumeAttachment.storage.k8s.io "seed" is invalid: [spec.attacher: Required value, spec: Invalid value: {"Attacher":"","Source":{"PersistentVolumeName":"v","InlineVolumeSpec":null},"NodeName":"n1"}: field is immutable]'
    - verb: update
      changes: {spec.source.persistentVolumeName: ''}
      code: 422
      message: 'VolumeAttachment.storage.k8s.io "seed" is invalid: [spec.source.persistentVolumeName: Required value: must specify non empty persistentVolumeName, spec: Invalid value: {"Attacher":"csi.example.com","Source":{"PersistentVolumeName":"","InlineVolumeSpec":null},"NodeName":"n1"}: field is immutable]'

- path: /apis/storage.k8s.io/v1/volumeattributesclasses
  object: {apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, driverName: csi.example.com, parameters: {iops: '100'}}
  cases:
    - verb: update
      changes: {parameters.iops: a%b}
      code: 422
      message: 'VolumeAttributesClass.storage.k8s.io "seed" is invalid: parameters: Forbidden: updates to parameters are forbidden.'
    - verb: update
      changes: {driverName: text}
      code: 422
      message: 'VolumeAttributesClass.storage.k8s.io "seed" is invalid: driverName: Forbidden: updates to driverName are forbidden.'

- path: /apis/resource.k8s.io/v1/deviceclasses
  object: {apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {selectors: [{cel: {expression: 'device.attributes[''example.com''].model == ''a'''}}], config: [{opaque: {driver: gpu.example.com, parameters: {a: b}}}]}}
  cases:
    - verb: create
      changes: {spec.selectors.0.cel.expression: ''}
      code: 422
      message: 'DeviceClass.resource.k8s.io "seed" is invalid: spec.selectors[0].cel.expression: Invalid value: "": compilation failed: ERROR: <input>:1:0: Syntax error: mismatched input ''<EOF>'' expecting {''['', ''{'', ''('', ''.'', ''-'', ''!'', ''true'', ''false'', ''null'', NUM_FLOAT, NUM_INT, NUM_UINT, STRING, BYTES, IDENTIFIER}'

- path: /apis/resource.k8s.io/v1/namespaces/differ/resourceclaimtemplates
  object: {apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {metadata: {labels: {a: b}}, spec: {devices: {requests: [{name: one, exactly: {deviceClassName: gpu, count: 2, selectors: [{cel: {expression: device.driver == 'gpu.example.com'}}]}}, {name: any, firstAvailable: [{name: big, deviceClassName: gpu}, {name: all, deviceClassName: gpu, allocationMode: All}]}], constraints: [{requests: [one], matchAttribute: example.com/model}], config: [{requests: [one], opaque: {driver: gpu.example.com, parameters: {mode: fast}}}]}}}}
  cases:
    - verb: create
      changes: {spec.metadata.uid: abc}
      code: 422
      message: 'ResourceClaimTemplate.resource.k8s.io "seed" is invalid: spec.metadata.uID: Forbidden: cannot be set'

- path: /apis/resource.k8s.io/v1/namespaces/differ/resourceclaims
  object: {apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {devices: {requests: [{name: one, exactly: {deviceClassName: gpu, count: 2, selectors: [{cel: {expression: device.driver == 'gpu.example.com'}}]}}, {name: any, firstAvailable: [{name: big, deviceClassName: gpu}, {name: all, deviceClassName: gpu, allocationMode: All}]}], constraints: [{requests: [one], matchAttribute: example.com/model}], config: [{requests: [one], opaque: {driver: gpu.example.com, parameters: {mode: fast}}}]}}}
  cases:
    - verb: create
      changes: {spec.devices.constraints.0.matchAttribute: ''}
      code: 422
      message: 'ResourceClaim.resource.k8s.io "seed" is invalid: spec.devices.constraints[0].matchAttribute: Required value: name required'
    - verb: create
      changes: {spec.devices.requests.1.name: one}
      code: 422
      message: 'ResourceClaim.resource.k8s.io "seed" is invalid: spec.devices.requests[1].name: Duplicate value: "one"'
    - verb: create
      changes: {spec.devices.constraints.0.matchAttribute: a}
      code: 422
      message: 'ResourceClaim.resource.k8s.io "seed" is invalid: spec.devices.constraints[0].matchAttribute: Invalid value: "a": must include a domain'

- path: /apis/resource.k8s.io/v1/resourceslices
  object: {apiVersion: resource.k8s.io/v1, kind: ResourceSlice, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {driver: gpu.example.com, nodeName: n1, pool: {name: p, generation: 1, resourceSliceCount: 1}, devices: [{name: d, attributes: {model: {string: a}, example.com/firmware: {version: 1.2.3}}, capacity: {memory: {value: 8Gi}}}]}}
  cases:
    - verb: create
      changes: {spec.devices.0.attributes.model.bool: false}
      code: 422
      message: 'ResourceSlice.resource.k8s.io "seed" is invalid: spec.devices[0].attributes[model]: Invalid value: {"IntValue":null,"BoolValue":false,"StringValue":"a","VersionValue":null}: exactly one value must be specified'
    - verb: create
      changes: {spec.devices.0.attributes.model: {}}
      code: 422
      message: 'ResourceSlice.resource.k8s.io "seed" is invalid: spec.devices[0].attributes[model]: Required value: exactly one value must be specified'
    - verb: update
      changes: {spec.devices.0.attributes.model.bool: true}
      code: 422
      message: 'ResourceSlice.resource.k8s.io "seed" is invalid: spec.devices[0].attributes[model]: Invalid value: {"IntValue":null,"BoolValue":true,"StringValue":"a","VersionValue":null}: exactly one value must be specified'

- path: /apis/flowcontrol.apiserver.k8s.io/v1/flowschemas
  object: {apiVersion: flowcontrol.apiserver.k8s.io/v1, kind: FlowSchema, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {matchingPrecedence: 5000, priorityLevelConfiguration: {name: global-default}, distinguisherMethod: {type: ByUser}, rules: [{subjects: [{kind: User, user: {name: ada}}, {kind: ServiceAccount, serviceAccount: {name: a, namespace: differ}}], resourceRules: [{verbs: [get], apiGroups: [''], resources: [pods], namespaces: [differ]}], nonResourceRules: [{verbs: [get], nonResourceURLs: [/healthz/*]}]}]}}
  cases:
    - verb: create
      changes: {spec.rules.0.nonResourceRules.0.nonResourceURLs: [127.0.0.1]}
      code: 422
      message: 'FlowSchema.flowcontrol.apiserver.k8s.io "seed" is invalid: spec.rules[0].nonResourceRules[0].nonResourceURLs[0]: Invalid value: "127.0.0.1": must start with slash'
    - verb: create
      changes: {spec.rules.0.subjects.0.serviceAccount: {namespace: abc, name: abc}}
      code: 422
      message: 'FlowSchema.flowcontrol.apiserver.k8s.io "seed" is invalid: spec.rules[0].subjects[0].serviceAccount: Forbidden: serviceAccount is forbidden when subject kind is not ''ServiceAccount'''
    - verb: update
      changes: {spec.rules.0.subjects.1.group: {name: abc}}
      code: 422
      message: 'FlowSchema.flowcontrol.apiserver.k8s.io "seed" is invalid: spec.rules[0].subjects[1].group: Forbidden: group is forbidden when subject kind is not ''Group'''
    - verb: update
      changes: {spec.rules.0.nonResourceRules.0.verbs.0: a//b}
      code: 422
      message: 'FlowSchema.flowcontrol.apiserver.k8s.io "seed" is invalid: spec.rules[0].nonResourceRules[0].verbs: Unsupported value: ["a//b"]: supported values: "create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"'

- path: /apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations
  object: {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, webhooks: [{name: check.example.com, admissionReviewVersions: [v1], sideEffects: None, timeoutSeconds: 5, clientConfig: {service: {namespace: differ, name: absent, path: /check, port: 443}}, rules: [{apiGroups: [unused.example.com], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [things], scope: '*'}], objectSelector: {matchLabels: {app: web}, matchExpressions: [{key: app, operator: In, values: [web, db]}]}, matchConditions: [{name: named, expression: object.metadata.name != 'x'}]}]}
  cases:
    - verb: create
      changes: {webhooks.0.matchConditions.0: {}}
      code: 422
      message: 'ValidatingWebhookConfiguration.admissionregistration.k8s.io "seed" is invalid: [webhooks[0].matchConditions[0].expression: Required value, webhooks[0].matchConditions[0].name: Required value]'
    - verb: create
      changes: {webhooks.0.clientConfig.service.port: 1000000001}
      code: 422
      message: 'ValidatingWebhookConfiguration.admissionregistration.k8s.io "seed" is invalid: webhooks[0].clientConfig.service.port: Invalid value: 1000000001: port is not valid: must be between 1 and 65535, inclusive'

- path: /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings
  object: {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {policyName: absent, validationActions: [Warn, Audit], paramRef: {selector: {matchLabels: {app: web}, matchExpressions: [{key: app, operator: In, values: [web, db]}]}, parameterNotFoundAction: Allow}, matchResources: {resourceRules: [{apiGroups: [unused.example.com], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [things], scope: '*'}]}}}
  cases:
    - verb: create
      changes: {spec.paramRef.name: ..}
      code: 422
      message: 'ValidatingAdmissionPolicyBinding.admissionregistration.k8s.io "seed" is invalid: [spec.paramRef.name: Invalid value: "..": may not be ''..'', spec.paramRef.name: Forbidden: name and selector are mutually exclusive, spec.paramRef.selector: Forbidden: name and selector are mutually exclusive]'
    - verb: create
      changes: {spec: {x: y}}
      code: 422
      message: 'ValidatingAdmissionPolicyBinding.admissionregistration.k8s.io "seed" is invalid: [spec.policyName: Required value, spec.validationActions: Required value: at least one validation action is required]'
      warnings: [unknown field "spec.x"]
    - verb: update
      changes: {spec.paramRef: {}}
      code: 422
      message: 'ValidatingAdmissionPolicyBinding.admissionregistration.k8s.io "seed" is invalid: [spec.paramRef: Required value: one of name or selector must be specified, spec.paramRef.parameterNotFoundAction: Required value]'

- path: /apis/apiregistration.k8s.io/v1/apiservices
  object: {apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1.local.example.com}, spec: {group: local.example.com, version: v1, groupPriorityMinimum: 100, versionPriority: 10}}
  cases:
    - verb: update
      changes: {spec.group: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa}
      code: 422
      message: 'APIService.apiregistration.k8s.io "v1.local.example.com" is invalid: metadata.name: Invalid value: "v1.local.example.com": must be `spec.version+"."+spec.group`: "v1.aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"'
    - verb: update
      changes: {spec.caBundle: YWJj}
      code: 422
      message: 'APIService.apiregistration.k8s.io "v1.local.example.com" is invalid: spec.caBundle: Invalid value: "3 bytes": local APIServices may not have a caBundle'

- path: /apis/apiextensions.k8s.io/v1/customresourcedefinitions
  object: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: widgets.example.org}, spec: {group: example.org, scope: Namespaced, names: {plural: widgets, singular: widget, kind: Widget, shortNames: [wd], categories: [toys]}, versions: [{name: v1, served: true, storage: true, subresources: {status: {}, scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}}, selectableFields: [{jsonPath: .spec.color}], additionalPrinterColumns: [{name: Color, type: string, jsonPath: .spec.color}, {name: Replicas, type: integer, jsonPath: .spec.replicas, priority: 1}, {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}], schema: {openAPIV3Schema: {type: object, required: [spec], properties: {spec: {type: object, required: [color], x-kubernetes-validations: [{rule: self.replicas <= self.most, messageExpression: 'self.most == 0 ? ''none allowed'' : ''too many''', fieldPath: .replicas}], properties: {color: {type: string, enum: [red, green]}, replicas: {type: integer, format: int32, minimum: 0, default: 1}, most: {type: integer, maximum: 100, exclusiveMaximum: true, default: 10}, ratio: {type: number, multipleOf: 0.5, nullable: true}, id: {type: string, maxLength: 20, pattern: '^[a-z]+$', x-kubernetes-validations: [{rule: self == oldSelf, reason: FieldValueForbidden}]}, since: {type: string, format: date-time}, address: {type: string, format: ipv4}, size: {x-kubernetes-int-or-string: true, anyOf: [{type: integer}, {type: string}]}, tags: {type: array, maxItems: 3, x-kubernetes-list-type: set, items: {type: string, minLength: 1}}, ports: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [port, protocol], items: {type: object, required: [port], properties: {port: {type: integer}, protocol: {type: string, default: TCP}, name: {type: string}}}}, weights: {type: object, maxProperties: 3, x-kubernetes-map-type: atomic, additionalProperties: {type: integer}}, source: {type: object, oneOf: [{required: [git]}, {required: [url]}], properties: {git: {type: string}, url: {type: string, format: uri}}}, free: {type: object, x-kubernetes-preserve-unknown-fields: true}, inner: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}}}, status: {type: object, properties: {replicas: {type: integer}, conditions: {type: array, items: {type: object, properties: {type: {type: string}, status: {type: string}}}}}}}}}}]}}
  cases:
    - verb: update
      changes: {spec.versions.0.additionalPrinterColumns.0.type: ''}
      code: 422
      message: 'CustomResourceDefinition.apiextensions.k8s.io "widgets.example.org" is invalid: spec.additionalPrinterColumns[0].type: Required value: must be one of boolean,date,integer,number,string'
    - verb: update
      changes: {spec.versions.0.schema.openAPIV3Schema: {}}
      code: 422
      message: 'CustomResourceDefinition.apiextensions.k8s.io "widgets.example.org" is invalid: [spec.validation.openAPIV3Schema.type: Required value: must not be empty at the root, spec.selectableFields[0].jsonPath: Invalid value: ".spec.color": is an invalid path: does not refer to a valid field]'
    - verb: create
      changes: {spec.versions.0.schema.openAPIV3Schema.properties.spec.properties.color.type: /}
      code: 422
      message: 'CustomResourceDefinition.apiextensions.k8s.io "widgets.example.org" is invalid: [spec.validation.openAPIV3Schema.properties[spec].properties[color].type: Unsupported value: "/": supported values: "array", "boolean", "integer", "number", "object", "string", spec.selectableFields[0].jsonPath: Invalid value: ".spec.color": must point to a field of type string, boolean or integer. Enum string fields and strings with formats are allowed.]'
    - verb: create
      changes: {spec.versions.0.schema: null}
      code: 422
      message: 'CustomResourceDefinition.apiextensions.k8s.io "widgets.example.org" is invalid: [spec.versions[0].schema.openAPIV3Schema: Required value, spec.selectableFields: Invalid value: "": may only be set when validations.schema is included]'
    - verb: create
      changes: {spec.versions.0.additionalPrinterColumns.1.name: ''}
      code: 422
      message: 'CustomResourceDefinition.apiextensions.k8s.io "widgets.example.org" is invalid: spec.additionalPrinterColumns[1].name: Required value'
    - verb: create
      changes: {spec.versions.0.schema.openAPIV3Schema.properties.spec.properties.inner.additionalItems: -a}
      code: 400
      message: 'CustomResourceDefinition in version "v1" cannot be handled as a CustomResourceDefinition: boolean or JSON schema expected'
    - verb: create
      changes: {spec.versions.0.schema.openAPIV3Schema.properties.spec.default: '0'}
      code: 422
      message: 'CustomResourceDefinition.apiextensions.k8s.io "widgets.example.org" is invalid: spec.validation.openAPIV3Schema.properties[spec].default: Invalid value: "string":  in body must be of type object: "string"'
    - verb: create
      changes: {spec.versions.0.schema.openAPIV3Schema.pattern: '*.example.com'}
      code: 422
      message: 'CustomResourceDefinition.apiextensions.k8s.io "widgets.example.org" is invalid: spec.validation.openAPIV3Schema.pattern: Invalid value: "*.example.com": must be a valid regular expression, but isn''t: error parsing regexp: missing argument to repetition operator: `*`'
    - verb: create
      changes: {spec.versions.0.additionalPrinterColumns.1.format: abc}
      code: 422
      message: 'CustomResourceDefinition.apiextensions.k8s.io "widgets.example.org" is invalid: spec.additionalPrinterColumns[1].format: Invalid value: "abc": must be one of byte,date,date-time,double,float,int32,int64,password'
    - verb: create
      changes: {spec.versions.0.additionalPrinterColumns.0.type: 200%}
      code: 422
      message: 'CustomResourceDefinition.apiextensions.k8s.io "widgets.example.org" is invalid: spec.additionalPrinterColumns[0].type: Invalid value: "200%": must be one of boolean,date,integer,number,string'
    - verb: create
      changes: {spec.versions.0.subresources.scale.specReplicasPath: '::ffff:10.1.2.3'}
      code: 422
      message: 'CustomResourceDefinition.apiextensions.k8s.io "widgets.example.org" is invalid: spec.subresources.scale.specReplicasPath: Invalid value: "::ffff:10.1.2.3": must be a simple json path starting with .'

- path: /apis/storage.k8s.io/v1/csinodes
  object: {apiVersion: storage.k8s.io/v1, kind: CSINode, metadata: {name: seed, labels: {app: web, example.com/tier: front}, annotations: {example.com/note: text}}, spec: {drivers: [{name: csi.example.com, nodeID: n1, topologyKeys: [example.com/zone], allocatable: {count: 5}}]}}
  cases:
    - verb: create
      changes: {spec.drivers.0.topologyKeys.0: ''}
      code: 422
      message: 'CSINode.storage.k8s.io "seed" is invalid: [spec.drivers[0]: Required value, spec.drivers[0]: Invalid value: "": name part must be non-empty, spec.drivers[0]: Invalid value: "": name part must consist of alphanumeric characters, ''-'', ''_'' or ''.'', and must start and end with an alphanumeric character (e.g. ''MyName'',  or ''my.name'',  or ''123-abc'', regex used for validation is ''([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]'')]'
