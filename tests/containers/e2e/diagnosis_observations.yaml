# Workloads whose causes only a component can know, in the format of diagnosis_workloads.yaml. They are model-labelled,
# and were written together with the rules, so they measure no accuracy. test_diagnosis.py runs the `quick` ones in CI.
#
# peers: further workloads, by name; services, policies: the specs of further Services and of NetworkPolicies, by name
broken:
  loopback-service:
    quick: true
    cause: ['only on the loopback address 127.0.0.1:8080']
    script: exec httpd -f -p 127.0.0.1:8080
    service: &web {selector: {app: app}, ports: [{port: 80, targetPort: 8080}]}
  declared-but-closed-port:
    quick: true
    cause: ['nothing listens on port 80/TCP, only on \S+:8080']
    container: {ports: [{containerPort: 80}]}
    service: {selector: {app: app}, ports: [{port: 80}]}
  wrong-protocol:
    cause: [8080/UDP, 8080/TCP]
    service: {selector: {app: app}, ports: [{port: 8080, protocol: UDP}]}
  liveness-port:
    quick: true
    cause: ['after it failed its liveness', 'nothing listens on port 81/TCP, only on \S+:8080']
    container: {livenessProbe: {tcpSocket: {port: 81}, periodSeconds: 2}}
  short-startup-probe:
    cause: [startup probe, allows 6 s]
    script: sleep 40; exec httpd -f -p 8080
    container: {startupProbe: {tcpSocket: {port: 8080}, periodSeconds: 2}}
  probe-without-program:
    cause: [curl, not found]
    container: {readinessProbe: {exec: {command: [curl, localhost]}}}
  slow-probe:
    cause: [timeoutSeconds 1]
    container: {readinessProbe: {exec: {command: [sleep, '3']}}}
  flapping:
    cause: [readiness]
    script: while :; do timeout 9 httpd -f -p 8080; sleep 3; done
    container: {readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, failureThreshold: 1}}
  dns-denied:
    quick: true
    cause: ['NetworkPolicy \S+/web-only has dropped', 53/UDP of the DNS server]
    script: &client until nc -w 2 db 80 </dev/null; do sleep 2; done; exec httpd -f -p 8080
    container: &probed {readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 3}}
    policies: {web-only: {podSelector: {}, policyTypes: [Egress], egress: [{ports: [{port: 443}]}]}}
  wrong-peer-label:
    quick: true
    cause: ['NetworkPolicy \S+/clients has dropped', '8080/TCP of Pod \S+/db', app=api]
    script: *client
    container: *probed
    peers: {db: {service: &db {selector: {app: db}, ports: [{port: 80, targetPort: 8080}]}}}
    policies: {clients: {podSelector: {matchLabels: {app: db}}, ingress: [{from: [{podSelector: {matchLabels: {app: api}}}]}]}}
  api-denied:
    cause: [closed has dropped, API server]
    script: until nc -w 2 $KUBERNETES_SERVICE_HOST 443 </dev/null; do sleep 2; done
    policies: {closed: {podSelector: {}, policyTypes: [Egress]}}
  policy-for-service-port:
    cause: [80/TCP, targetPort 8080]
    service: *web
    policies: {http: {podSelector: {}, ingress: [{ports: [{port: 80}]}]}}
  crashing-database:
    quick: true
    cause: ['calls Service \S+/db', 'Pod \S+/db', db.conf]
    script: *client
    container: *probed
    peers: {db: {service: *db, script: cat /db.conf}}
  database-on-loopback:
    cause: [loopback]
    script: nc -w 2 db 80
    peers: {db: {service: *db, script: 'exec httpd -f -p 127.0.0.1:8080'}}
  client-uses-target-port:
    quick: true
    cause: ['no port 8080, only 80']
    script: until nc -w 2 db 8080; do sleep 2; done
    services: {db: *db}
  misspelled-service:
    quick: true
    cause: [no address for db, does not exist, has database]
    script: *client
    container: *probed
    services: {database: *db}
  optional-dependency:
    cause: ['(Cause|Note): Pod \S+/app', license.key]
    script: nc -w 2 db 80; cat /license.key
    services: {db: *db}
  mutual-wait:
    cause: [each other]
    script: *client
    container: *probed
    services: {app: *web}
    peers: {db: {service: *db, container: *probed, script: 'until nc -w 2 app 80; do sleep 2; done'}}
  unpublished-peers:
    source: https://github.com/nats-io/k8s/issues/441
    cause: [publishNotReadyAddresses]
    kind: StatefulSet
    spec: {serviceName: peers, replicas: 2, podManagementPolicy: Parallel}
    script: &member until nc -w 2 app-1.peers 8080; do sleep 3; done
    container: *probed
    services: {peers: &headless {selector: {app: app}, clusterIP: None}}
  ordered-quorum:
    cause: [OrderedReady, app-1]
    kind: StatefulSet
    spec: {serviceName: peers, replicas: 2}
    script: *member
    container: *probed
    services: {peers: {<<: *headless, publishNotReadyAddresses: true}}
  other-service-name:
    cause: [serviceName\) is members]
    kind: StatefulSet
    spec: {serviceName: members}
    script: nc -w 2 app-0.peers 8080
    services: {peers: {<<: *headless, publishNotReadyAddresses: true}}
  stuck-revision:
    cause: [earlier revision, delete]
    kind: StatefulSet
    script: cat /old.conf
    container: *probed
    update: {spec: {template: {spec: {containers: [{name: main, image: &image 'kubus.local/toolbox:latest', command: [sleep, '999']}]}}}}
  surge-without-room:
    cause: [old Pod, hostPort 18081]
    container: {ports: [{containerPort: 8080, hostPort: 18081}]}
    update: {spec: {template: {metadata: {annotations: {release: second}}}}}
  repeated-eviction:
    source: https://github.com/mortise-org/mortise/issues/287
    cause: [Evicted, 1Mi]
    script: &filling dd if=/dev/zero of=/data/cache bs=1M count=3; exec sleep 999
    container: &mount {volumeMounts: [{name: data, mountPath: /data}]}
    pod: &small {volumes: [{name: data, emptyDir: {sizeLimit: 1Mi}}]}
  evicted-member:
    source: https://github.com/bitnami/charts/pull/6232
    cause: [Evicted, 1Mi]
    kind: StatefulSet
    script: *filling
    container: *mount
    pod: *small
  killed-worker:
    quick: true
    cause: [OOM, 24Mi]
    script: sleep 1; dd if=/dev/zero of=/dev/null bs=200M count=1; exec sleep 999
    container: {resources: {limits: {memory: 24Mi}}}
  throttled:
    cause: [throttled, 10m]
    script: 'while :; do :; done'
    container: {<<: *probed, resources: {limits: {cpu: 10m}}}
  hanging-hook:
    quick: true
    cause: ['postStart hook of container main: sleep 999']
    container: {lifecycle: {postStart: {exec: {command: [sleep, '999']}}}}
  failing-hook:
    cause: [postStart, No such file]
    container: {lifecycle: {postStart: {exec: {command: [cat, /seed.sql]}}}}
  hanging-pre-stop:
    cause: [Recreate, preStop]
    spec: {strategy: {type: Recreate}}
    pod: {terminationGracePeriodSeconds: 600}
    container: {lifecycle: {preStop: {sleep: {seconds: 590}}}}
    update: {spec: {template: {metadata: {annotations: {release: second}}}}}
  second-container:
    quick: true
    cause: [sqlproxy still runs]
    kind: Job
    pod: {containers: [{name: main, image: *image, command: ['true']}, {name: sqlproxy, image: *image, command: [sleep, '999']}]}
  deleted-attempts:
    quick: true
    cause: [the Job deleted the Pod, input.csv]
    kind: Job
    spec: {backoffLimit: 1}
    pod: {restartPolicy: OnFailure}
    script: sleep 1; wc /input.csv
  hidden-program:
    cause: [at /bin hides]
    container: {command: [/bin/httpd], volumeMounts: [{name: data, mountPath: /bin}]}
    pod: *small
  read-only-root:
    quick: true
    cause: [readOnlyRootFilesystem, /pid]
    script: touch /pid; seq 30 | sed 's/^/  at step/' >&2; exit 1
    container: {securityContext: {readOnlyRootFilesystem: true}}
  shared-port:
    cause: [in use, shares its ports]
    pod: {containers: [{name: a, image: *image, command: [httpd, -f]}, {name: b, image: *image, command: [httpd, -f]}]}
  outdated-variable:
    cause: [settings was changed]
    container: {envFrom: [{configMapRef: {name: settings}}]}
    before: [{kind: ConfigMap, metadata: {name: settings}, data: {MODE: a}}]
    later: [{kind: ConfigMap, metadata: {name: settings}, data: {MODE: b}}]
  sub-path-without-key:
    quick: true
    cause: ['no key for the subPath app.ini, so the kubelet created a directory']
    script: cat /etc/app.ini
    container: {volumeMounts: [{name: v, mountPath: /etc/app.ini, subPath: app.ini}]}
    pod: &configured {volumes: [{name: v, configMap: {name: settings}}]}
    before: &settings [{kind: ConfigMap, metadata: {name: settings}, data: {app.conf: a, run.sh: '#!/bin/bash'}}]
  hidden-file:
    quick: true
    cause: ["at /bin hides the image's httpd"]
    container: {command: [httpd, -f], volumeMounts: [{name: v, mountPath: /bin}]}
    pod: &scratch {volumes: [{name: v, emptyDir: {}}]}
  other-key:
    cause: ['has only app.conf, run.sh']
    script: cat /v/app.yaml
    container: &mounting {volumeMounts: [{name: v, mountPath: /v}]}
    pod: *configured
    before: *settings
  script-mode:
    cause: ['run.sh in the configMap volume v at /v has the mode 0644']
    script: /v/run.sh
    container: *mounting
    pod: *configured
    before: *settings
  missing-interpreter:
    quick: true
    cause: ["#! line needs '/bin/bash'"]
    container: {<<: *mounting, command: [/v/run.sh]}
    pod: {volumes: [{name: v, configMap: {name: settings, defaultMode: 493}}]}
    before: *settings
  stale-pid-file:
    quick: true
    cause: ["still has 'app.pid' from before this run", first run exited with status 3]
    script: if [ -f /v/app.pid ]; then echo already running; exit 1; fi; touch /v/app.pid; exit 3
    container: *mounting
    pod: *scratch
  shared-lock:
    cause: ['also in use by Pod \S+/db']
    script: 'until [ -f /v/LOCK ]; do sleep 1; done; echo cannot lock the data directory; exit 1'
    container: *mounting
    pod: &claiming {volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]}
    peers: {db: {script: touch /v/LOCK; exec httpd -f, container: *mounting, pod: *claiming}}
    before: [{kind: PersistentVolumeClaim, metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  full-volume:
    cause: ['at /v is full, with a size of 1 MiB']
    script: dd if=/dev/zero of=/v/f bs=1M count=2
    container: *mounting
    pod: {volumes: [{name: v, emptyDir: {medium: Memory, sizeLimit: 1Mi}}]}
  later-variable:
    cause: ['left \$\(USER\) in the variable URL unexpanded']
    script: exit 1
    container: {env: [{name: URL, value: $(USER)@db}, {name: USER, value: me}]}
  nul-in-variable:
    quick: true
    cause: ['status 128 \(StartError', 'KEY.*nul+ byte']
    container: {envFrom: [{secretRef: {name: key}}]}
    before: [{kind: Secret, metadata: {name: key}, data: {KEY: YWJjAGRlZmdo}}]
  redirected-probe:
    quick: true
    cause: ['redirected the probe to http://\S+:8080/tmp/']
    container: {readinessProbe: {httpGet: {port: 8080, path: /tmp}, periodSeconds: 2}}
  ready-but-dropped:
    quick: true
    cause: ['is working', 'NetworkPolicy \S+/closed has dropped']
    script: *client
    policies: {closed: {podSelector: {}, policyTypes: [Egress]}}
healthy:
  undeclared-port:
    container: {ports: [{containerPort: 9090}]}
    script: exec httpd -f
    service: {selector: {app: app}, ports: [{name: http, port: 80}, {name: https, port: 443}]}
  long-warm-up:
    script: sleep 80; exec httpd -f -p 8080
    container: *probed
  slow-database:
    script: nc -w 2 db 80 </dev/null && exec httpd -f -p 8080
    peers: {db: {service: *db, container: *probed, script: 'sleep 40; exec httpd -f -p 8080'}}
  slow-hook:
    container: {lifecycle: {postStart: {exec: {command: [sleep, '70']}}}}
  blocked-telemetry:
    script: httpd; while :; do nc -w 2 collector 80; sleep 5; done
    policies: {closed: {podSelector: {}, policyTypes: [Egress]}}
