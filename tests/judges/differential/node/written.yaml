# Pods that are compared besides the generated ones. pods.py adds the image and the report, and `run` is the script
# that follows the report.

# Every list is in an order other than that of its names.
unsorted-lists:
  is_bound_later: true
  spec:
    readinessGates: [{conditionType: example.test/z}, {conditionType: example.test/a}]
    hostAliases: [{ip: 192.0.2.9, hostnames: [z.test, a.test]}, {ip: 192.0.2.1, hostnames: [m.test]}]
    initContainers: [{name: unpack, run: exit 0}, {name: proxy, restartPolicy: Always}]
    containers: [{name: web}, {name: exporter}]
  subresource: ephemeralcontainers
  patch: {spec: {ephemeralContainers: [{name: trace, run: exit 2}, {name: debug, run: exit 2}]}}

rejected-after-binding:
  is_bound_later: true
  spec: {nodeSelector: {absent: label}, containers: [{name: app}]}

# The remaining Pods once differed.
deadline-during-crash-loop-beside-sidecar:
  spec:
    enableServiceLinks: false
    securityContext: {runAsUser: 1000, fsGroupChangePolicy: OnRootMismatch, supplementalGroups: [4000, 5000]}
    volumes:
      - name: projected
        projected:
          sources:
            - serviceAccountToken: {path: token, audience: shop}
            - downwardAPI:
                items:
                  - {path: meta/uid, fieldRef: {fieldPath: metadata.uid}}
                  - {path: meta/annotations, fieldRef: {fieldPath: metadata.annotations}}
                  - {path: resource, resourceFieldRef: {resource: requests.cpu, containerName: app}, mode: 384}
      - {name: empty, emptyDir: {}}
    initContainers:
      - name: sidecar
        restartPolicy: Always
        securityContext: {runAsGroup: 3001}
        envFrom: [{configMapRef: {name: settings}, prefix: P_}]
        env:
          - {name: OPTIONAL, valueFrom: {configMapKeyRef: {name: absent, optional: true, key: plain}}}
          - {name: HOSTNAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          - {name: SECRET, valueFrom: {secretKeyRef: {name: settings, key: with-dash}}}
          - {name: ESCAPES, value: "$$(NAME) $$$(NAME) $("}
        volumeMounts: [{name: projected, mountPath: /mnt/projected}, {name: empty, mountPath: /mnt/empty, readOnly: true}]
    containers:
      - name: app
        command: [sh, -c, echo from the log; exit 9]
        args: [$(NAME), $$(NAME), $(ABSENT), $(WEB_SHOP_SERVICE_PORT)]
        terminationMessagePolicy: FallbackToLogsOnError
        securityContext: {readOnlyRootFilesystem: true}
        env: [{name: NAME, value: app}]
        volumeMounts:
          - {name: projected, mountPath: /mnt/projected, subPathExpr: $(NAME)/logs}
          - {name: empty, mountPath: /mnt/empty, subPath: deep/er}
  patch: {spec: {activeDeadlineSeconds: 1}}

restarts-after-success-with-init-containers:
  spec:
    securityContext: {runAsUser: 65534}
    initContainers:
      - {name: first, run: exit 0, env: [{name: HOME, value: "$$(NAME) $$$(NAME) $("}]}
      - name: second
        run: exit 0
        workingDir: /tmp
        resources: {requests: {cpu: 10m}}
        env:
          - {name: ADDRESSES, valueFrom: {fieldRef: {fieldPath: status.hostIPs}}}
          - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          - {name: SETTING, valueFrom: {configMapKeyRef: {name: settings, optional: true, key: with-dash}}}
    containers:
      - name: app
        run: exit 0
        workingDir: /new/directory
        resources: {limits: {cpu: 300m, memory: 64Mi}, requests: {cpu: 15m, memory: 32Mi}}
        env:
          - {name: KUBERNETES_PORT, valueFrom: {resourceFieldRef: {resource: requests.memory, divisor: 1Mi}}}
          - {name: EXPANDED, value: $(ABSENT)$(KUBERNETES_PORT)}
