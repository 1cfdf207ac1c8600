# Workloads for long_diagnosis.py. Each reproduces a situation that its `source` describes. The manifests and the
# causes are model-labelled, and were fixed without knowledge of the rules. Never adapt a `cause` to the output.
#
# cause: regular expressions that must all match the first three lines, ignoring case
# kind: the kind of the workload `app`, by default Deployment; `spec`, `pod` and `container` are merged into it
# script: the container's shell script, by default a web server on port 8080
# service: the spec of a Service `app`, which is then the object to diagnose
# labels: those of the namespace
# before, later: objects to create before the workload, and 10 s after it
# update: a merge patch for the workload, 10 s after its creation
broken:
  no-foreground-process:
    source: &tree https://grokdatum.github.io/grokdevops-wiki/library/decision-trees/incident-triage/pod-wont-start
    cause: ['(code|status) 0|completed']
    script: httpd -p 8080
  unreachable-dependency:
    source: *tree
    cause: [refused]
    script: echo starting; wget -q -O- http://127.0.0.1:5432/ || { sleep 1; echo shutting down; exit 1; }
  panic:
    source: *tree
    cause: [nil map]
    script: |
      printf 'panic: assignment to entry in nil map\n\ngoroutine 1 [running]:\nmain.load()\n\t/src/load.go:31 +0x2c\n'
      printf 'main.main()\n\t/src/main.go:12 +0x1d\n'; exit 2
  low-memory-limit:
    source: *tree
    cause: ['OOM|out of memory', 24Mi]
    script: sleep 1; exec dd if=/dev/zero of=/dev/null bs=200M count=1
    container: {resources: {limits: {memory: 24Mi}}}
  wrong-tag:
    source: https://themissingmanual.dev/guides/kubectl-day-to-day/3
    cause: ['toolbox:lastest', 'pull|not present']
    container: {image: 'kubus.local/toolbox:lastest', imagePullPolicy: Never}
  unset-variable:
    source: &runbook https://elliot-digital.co.uk/synthesis/debug-kubernetes-pod-not-starting
    cause: [DATABASE_URL]
    script: set -u; echo "$DATABASE_URL"
  large-request:
    source: *runbook
    cause: [insufficient cpu]
    container: {resources: {requests: {cpu: '500'}}}
  node-selector:
    source: *runbook
    cause: [selector, disk]
    pod: {nodeSelector: {disk: nvme}}
  waiting-init-container:
    source: *runbook
    cause: [init, orders-db]
    pod:
      initContainers:
      - name: prepare
        image: &image kubus.local/toolbox:latest
        command: [sh, -c, 'until nc -w 1 127.0.0.1 5432 2>/dev/null; do echo waiting for orders-db; sleep 5; done']
  impatient-liveness-probe:
    source: *runbook
    cause: [liveness]
    script: sleep 60; exec httpd -f -p 8080
    container: {livenessProbe: {tcpSocket: {port: 8080}, periodSeconds: 3}}
  missing-secret:
    source: https://www.intellira.ai/guides/debug-kubernetes-pod-failures
    cause: [secret, login, &missing 'not found|not exist|missing']
    container: {envFrom: [{secretRef: {name: login}}]}
  failing-init-container:
    source: &failures https://kubernetes-docs.pages.dev/12-troubleshooting/01-pod-failures
    cause: [init, schema.sql]
    pod: {initContainers: [{name: prepare, image: *image, command: [cat, /schema.sql]}]}
  taint:
    source: *failures
    cause: [taint, dedicated]
    kind: Pod
    pod: {nodeSelector: {kubernetes.io/hostname: w2}}
  volume-in-other-zone:
    source: *failures
    cause: ['volume.*affinity']
    pod: {volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]}
    container: &mount {volumeMounts: [{name: data, mountPath: /data}]}
    before:
    - kind: PersistentVolume
      metadata: {name: far}
      spec:
        capacity: {storage: 1Mi}
        accessModes: [ReadWriteOnce]
        local: {path: /far}
        nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: In, values: [b]}]}]}}
    - kind: PersistentVolumeClaim
      metadata: {name: data}
      spec: {storageClassName: '', volumeName: far, accessModes: [ReadWriteOnce], resources: &small {requests: {storage: 1Mi}}}
  wrong-command:
    source: https://www.bluematador.com/docs/troubleshooting/kubernetes-deployment
    cause: [gunicorn, 'not found|no such']
    container: {command: [gunicorn]}
  wrong-readiness-path:
    source: &rollout https://www.netdata.cloud/guides/kubernetes/kubernetes-deployment-rollout-stuck/
    cause: [readiness, '404']
    container: {readinessProbe: {httpGet: {port: 8080, path: /healthz}, periodSeconds: 5}}
  readiness-gate:
    source: *rollout
    cause: [example.com/registered]
    pod: {readinessGates: [{conditionType: example.com/registered}]}
  quota:
    source: https://grokdatum.github.io/grokdevops-wiki/library/decision-trees/incident-triage/deployment-stuck
    cause: [quota, team]
    spec: {replicas: 2}
    before: [{kind: ResourceQuota, metadata: {name: team}, spec: {hard: {pods: '1'}}}]
  bad-update:
    source: https://github.com/argoproj/argo-cd/issues/6527
    cause: [new.conf]
    kind: StatefulSet
    update: {spec: {template: {spec: {containers: [{name: main, image: *image, command: [cat, /new.conf]}]}}}}
  host-port:
    source: https://kubernetes.io/docs/tasks/debug-application-cluster/debug-application
    cause: ['free ports|host ?port']
    spec: {replicas: 2}
    container: {ports: [{containerPort: 8080, hostPort: 18080}]}
  wrong-config-path:
    source: https://github.com/midu16/ckaenv/blob/master/docs/12-Troubleshooting/10-Practice-Test-Troubleshoot-Network.md
    cause: [/data/settings.ini, no such file]
    kind: DaemonSet
    script: cat /data/settings.ini
    container: *mount
    pod: {volumes: [{name: data, configMap: {name: settings}}]}
    before: [&settings {kind: ConfigMap, metadata: {name: settings}, data: {agent.ini: ''}}]
  backoff-limit:
    source: https://www.netdata.cloud/guides/kubernetes/kubernetes-job-cronjob-troubleshooting/
    cause: [input.csv]
    kind: Job
    spec: {backoffLimit: 1}
    script: wc /input.csv
  job-deadline:
    source: &batch https://gabor-boros.github.io/klue/rules/batch/
    cause: [deadline]
    kind: Job
    spec: {activeDeadlineSeconds: 20}
  failing-cron-job:
    source: *batch
    cause: [/backups]
    kind: CronJob
    script: ls /backups
  service-selector:
    source: &service https://yeongseon.github.io/azure-kubernetes-service-practical-guide/troubleshooting/playbooks/connectivity/service-unreachable/
    cause: [select, frontend]
    service: {selector: {app: frontend}, ports: [{port: 8080}]}
  service-without-ready-pods:
    source: *service
    cause: [readiness, '9090']
    container: {readinessProbe: {tcpSocket: {port: 9090}, periodSeconds: 5}}
    service: {selector: {app: app}, ports: [{port: 8080}]}
  service-target-port:
    source: *service
    cause: [port, '3000']
    container: {ports: [{containerPort: 8080}]}
    service: {selector: {app: app}, ports: [{port: 80, targetPort: 3000}]}
  network-policy:
    source: *service
    cause: [lockdown]
    service: {selector: {app: app}, ports: [{port: 8080}]}
    before:
    - {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: lockdown}, spec: {podSelector: {}}}
  missing-key:
    source: https://devopscert202.github.io/k8sforbeginners/k8s/html/ts-pod-failures.html
    cause: [colour, settings]
    container: {env: [{name: A, valueFrom: {configMapKeyRef: {name: settings, key: colour}}}]}
    before: [*settings]
  storage-class:
    source: https://www.ibm.com/support/pages/node/7236474
    cause: [premium, *missing]
    kind: StatefulSet
    container: *mount
    spec:
      volumeClaimTemplates:
      - {metadata: {name: data}, spec: {storageClassName: premium, accessModes: [ReadWriteOnce], resources: *small}}
  # With these five, 30 workloads can be compared in chaos too. They were chosen with the rules known.
  unsafe-sysctl:
    source: https://github.com/kubernetes/kubernetes/issues/72593
    cause: [sysctl, net.core.somaxconn]
    kind: Pod
    pod: {securityContext: {sysctls: [{name: net.core.somaxconn, value: '4096'}]}}
  pod-security:
    source: https://github.com/redhat-developer/odo/issues/6847
    cause: [PodSecurity, runAsNonRoot]
    labels: {pod-security.kubernetes.io/enforce: restricted}
  node-affinity:
    source: https://kubernetes-docs.pages.dev/12-troubleshooting/01-pod-failures
    cause: [affinity, accelerator]
    kind: StatefulSet
    pod:
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms: [{matchExpressions: [{key: accelerator, operator: Exists}]}]
  topology-spread:
    source: https://notes.darshanraul.me/Kubernetes/concepts/L08-operations/03-common-failure-modes
    cause: [topology spread, label]
    pod:
      topologySpreadConstraints:
      - {topologyKey: rack, maxSkew: 1, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: app}}}
  missing-config-map:
    source: https://devopscert202.github.io/k8sforbeginners/k8s/html/ts-pod-failures.html
    cause: [ConfigMap, settings, 'not (exist|found)']
    kind: DaemonSet
    container: {envFrom: [{configMapRef: {name: settings}}]}
healthy:
  min-ready-seconds:
    source: &argo https://github.com/argoproj/argo-cd/issues/27871
    spec: {minReadySeconds: 60}
  surge:
    source: *argo
    spec: {strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}}
    update: {spec: {template: {metadata: {annotations: {release: second}}}}}
  slow-start:
    source: https://thecodeforge.io/devops/kubernetes-pods-deployments/
    script: sleep 70; exec httpd -f -p 8080
    container: {startupProbe: {tcpSocket: {port: 8080}, periodSeconds: 5, failureThreshold: 30}}
  slow-readiness:
    source: https://www.explaintopic.com/networking/why-does-my-kubernetes-readiness-probe-fail-with-connection-1765832950.html
    script: sleep 45; exec httpd -f -p 8080
    container: {readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 5}}
  slow-init-container:
    source: &restarts https://github.com/GoogleContainerTools/skaffold/issues/5210
    pod: {initContainers: [{name: prepare, image: *image, command: [sh, -c, 'echo waiting for mysql; sleep 65']}]}
  two-early-crashes:
    source: *restarts
    script: echo >>/data/runs; [ $(wc -l </data/runs) -gt 2 ] || exit 1; exec httpd -f -p 8080
    container: *mount
    pod: {volumes: [{name: data, emptyDir: {}}]}
  late-config-and-claim:
    source: https://github.com/GoogleContainerTools/skaffold/issues/3946
    container: {<<: *mount, envFrom: [{configMapRef: {name: settings}}]}
    pod: {volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]}
    later:
    - *settings
    - {kind: PersistentVolumeClaim, metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: *small}}
  late-priority-class:
    source: https://github.com/GoogleContainerTools/skaffold/issues/8972
    pod: {priorityClassName: games}
    later: [{apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: games}, value: 0}]
  late-secret:
    source: https://github.com/GoogleContainerTools/skaffold/issues/6034
    container: {envFrom: [{secretRef: {name: login}}]}
    later: [{kind: Secret, metadata: {name: login}}]
  completed-pod:
    source: *failures
    kind: Pod
    pod: {restartPolicy: Never}
    script: 'echo "errors: 0"'
  suspended-cron-job:
    source: *batch
    kind: CronJob
    spec: {suspend: true}
  indexed-job:
    source: https://kubernetes-docs.pages.dev/05-workloads/05-jobs-cronjobs
    kind: Job
    spec: {completionMode: Indexed, completions: 2, backoffLimitPerIndex: 1}
    script: 'true'
  retried-job:
    source: https://notes.darshanraul.me/Kubernetes/concepts/L03-workloads/06-job
    kind: Job
    script: echo >>/data/runs; [ $(wc -l </data/runs) -gt 2 ]
    container: *mount
    pod: {restartPolicy: OnFailure, volumes: [{name: data, emptyDir: {}}]}
  job-with-sidecar:
    source: https://kloudvin.com/article/kubernetes-jobs-cronjobs-daemonsets-deep-dive/
    kind: Job
    script: sleep 5
    pod: {initContainers: [{name: proxy, image: *image, restartPolicy: Always, command: [sleep, '3600']}]}
  daemon-set-for-other-nodes:
    source: https://k8s-sre-ref.pages.dev/workloads/daemonsets-jobs.html
    kind: DaemonSet
    pod: {nodeSelector: {kubernetes.io/os: windows}}
