# The material from which rules.py, managed_fields.py and pod_security.py generate their cases.

# The schema of `self` in a rule, and values for it.
self:
  type: object
  properties:
    text: &text {type: string, maxLength: 100}
    long: {type: string}
    absent: *text
    choice: {type: string, enum: [a, abcdefghijklmnop]}
    link: {type: string, maxLength: 200}
    count: {type: integer}
    ratio: {type: number}
    flag: {type: boolean}
    data: {type: string, format: byte, maxLength: 40}
    since: {type: string, format: date-time}
    day: {type: string, format: date}
    period: {type: string, format: duration}
    port: {x-kubernetes-int-or-string: true, maxLength: 30}
    numbers: {type: array, maxItems: 20, items: {type: integer}}
    words: {type: array, maxItems: 50, items: *text}
    tags: {type: array, maxItems: 10, x-kubernetes-list-type: set, items: *text}
    weights: {type: object, maxProperties: 8, additionalProperties: {type: integer}}
    notes: {type: object, additionalProperties: *text}
    ports:
      type: array
      maxItems: 5
      x-kubernetes-list-type: map
      x-kubernetes-list-map-keys: [name]
      items: {type: object, required: [name], properties: {name: *text, port: {type: integer}}}
    inner: {type: object, properties: {name: *text, numbers: {type: array, items: {type: integer}}}}
selves:
  - {text: "a,b", long: "The quick brown fox jumps over the lazy dog, twice", choice: a, link: "https://a.b:80/c d?e=f", count: 2,
    ratio: 1.5, flag: true, data: YWJj, since: "2020-02-03T04:05:06Z", day: "2020-02-03", period: 1h, port: 80, numbers: [3, 1, 2],
    words: [b, a, "a rather long word"], tags: [a, b], weights: {a: 1}, notes: {a: b}, ports: [{name: a, port: 1}, {name: b}],
    inner: {name: é, numbers: [1]}}
  - {text: "", long: "10.0.0.1", choice: abcdefghijklmnop, link: /a, count: 0, ratio: 2, flag: false, data: "",
    since: "2020-02-03T04:05:06.5+01:00", day: "1999-12-31", period: -90s, port: http, numbers: [], words: [], tags: [], weights: {},
    notes: {}, ports: [], inner: {}}

# More alternatives for the grammar in tests/judges/differential/api/schemas.yaml.
expressions:
  bool: [self.flag, has(self.absent), has(self.inner.name), "(self.port == 80)", "(type(self.port) == string)", "(self.tags == <strings>)",
    "(self.ports + self.ports == self.ports)", "(self.inner == self.inner)", "self.ports.all(p, p.name != <string>)",
    "self.ports.exists(p, has(p.port) && p.port > <int>)", "self.notes.all(k, self.notes[k].contains(<string>))",
    "<strings>.all(s, s.matches(<regex>))", "<strings>.exists(s, s.startsWith(<string>))", "<strings>.all(i, s, size(s) > i)",
    "<strings>.existsOne(i, s, s == <string>)", "<string>.startsWith(<string>)", "<string>.endsWith(<string>)", "matches(<string>, <regex>)",
    "(<string> == <string>)", "(<string> != <string>)", "(<string> in <strings>)", "(<bytes> == <bytes>)", "<strings>.isSorted()",
    "sets.equivalent(<strings>, <strings>)", "<ints>.includes(<int>)", "<strings>.includes(<string>)", "<string>.includes(<string>)",
    "dyn(<ints>).includes(<double>)", "cidr(<range>).isMask()", "(url(<link>) == url(<link>))", "url(<link>).getHost().matches(<regex>)",
    "url(<link>).getEscapedPath().contains(<string>)", "url(<link>).getQuery().all(k, k != <string>)",
    "(ip(<address>) == ip(<address>))", "(<optional> == <optional>)", "(self.?absent == self.?text)",
    "format.uuid().validate(<string>).hasValue()", "format.labelValue().validate(<string>).hasValue()",
    "format.datetime().validate(<string>).hasValue()", "format.byte().validate(<string>).hasValue()"]
  int: [self.count, self.count, "self.weights['a']", "self.weights.a", "self.ports[0].port", "size(self.ports)", "size(<strings>)", "<ints>.max()",
    "<strings>.lastIndexOf(<string>)", "self.?inner.?numbers.orValue([]).size()"]
  double: [self.ratio]
  string: [self.text, self.text, self.long, self.long, self.choice, self.absent, self.inner.name, "self.notes['a']", "self.words[0]",
    "<strings>[<int>]", "<strings>.join()", "<strings>.min()", "<string>.lowerAscii()", "string(self.port)", "self.?absent.orValue(<string>)",
    "(<bool> ? <string> : <string>)", "url(<link>).getScheme()", "<strings>.first().orValue(<string>)"]
  bytes: [self.data]
  ints: [self.numbers, self.numbers, self.inner.numbers, "<ints>.sort()", "<ints>.distinct()", "<ints>.reverse()", "<ints>.slice(<small>, <small>)",
    "lists.range(<small>)", "[<ints>, <ints>].flatten()", "[[<ints>]].flatten(2)", "<ints>.sortBy(x, -x)", "<strings>.map(s, size(s))"]
  strings: [self.words, self.words, self.tags, "self.ports.map(p, p.name)", "<strings>.sort()", "<strings>.distinct()", "<strings>.reverse()",
    "<strings>.filter(s, s != <string>)", "<strings>.map(s, s + <string>)", "(<strings> + <strings>)", "<strings>.sortBy(s, size(s))",
    "self.notes.map(k, k)", "<strings>.slice(<small>, <small>)"]
  map: [self.weights, "<strings>.transformMapEntry(i, s, {s: i})"]
  optional: ["self.?count", "self.weights[?<string>]", "self.numbers[?<int>]", "<optional>.optFlatMap(x, optional.of(x))"]
  timestamp: [self.since, self.day]
  duration: [self.period]
  link: [self.link]
  address: [self.long]
  amount: [self.text, "'1e21'", "'9223372036854775807'", "'9223372036854775808'", "'-0.5'"]
  regex: [self.text]
small: ["0", "1", "2", "5", "-1", self.count]

# The content of fields without a schema, and the metadata that managers write.
free: [a, 1, [a], [{a: 1}], {}, {a: 1}, {a: 2, b: 1}, {a: {b: 1}}, {a: {c: [1]}}, {a: null}]
metadata: [{}, {}, {}, {labels: {a: b}}, {labels: {a: c, d: e}}, {annotations: {a: b}}, {finalizers: [example.com/a]}, {labels: {}}]

pod-security:
  levels: [privileged, baseline, baseline, baseline, restricted, restricted, restricted]
  versions: [latest, v1.0, v1.7, v1.18, v1.19, v1.21, v1.22, v1.24, v1.25, v1.26, v1.28, v1.30, v1.31, v1.33, v1.34, v1.35, v1.36, v1.37, v1.99]
  invalid: [strict, "", "1.30", v2.0, v1.01, v1, Baseline]
  pod:
    metadata: {}
    spec:
      schedulerName: none
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      initContainers: [{name: init, image: a, securityContext: &restricted {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]
      containers: [{name: main, image: a, securityContext: *restricted}, {name: helper, image: a, securityContext: *restricted}]
  windows-pod:
    metadata: {}
    spec:
      schedulerName: none
      os: {name: windows}
      securityContext: {runAsNonRoot: true}
      initContainers: [{name: init, image: a}]
      containers: [{name: main, image: a}, {name: helper, image: a}]
  # A change sets a field of the Pod or of a container. Spaces separate the steps of a path.
  owners: [[], [], [], [spec, initContainers, 0], [spec, containers, 0], [spec, containers, 1]]
  pod-fields:
    spec hostNetwork: [true]
    spec hostPID: [true, false]
    spec hostIPC: [true]
    spec hostUsers: [false, false, true]
    spec securityContext: [<absent>, {runAsUser: 0}]
    spec securityContext runAsNonRoot: [false, <absent>]
    spec securityContext runAsUser: [0, 1000]
    spec securityContext seccompProfile: &seccomp [<absent>, {type: Unconfined}, {type: RuntimeDefault}, {type: Localhost, localhostProfile: a}]
    spec securityContext appArmorProfile: &apparmor [{type: Unconfined}, {type: RuntimeDefault}, {type: Localhost, localhostProfile: a}]
    spec securityContext seLinuxOptions: &selinux [{type: container_t}, {type: container_engine_t}, {type: spc_t}, {user: u}, {role: r, type: a}, {level: s0}]
    spec securityContext windowsOptions: &windows [{hostProcess: true}, {hostProcess: false}]
    spec securityContext sysctls:
      - [{name: kernel.shm_rmid_forced, value: "1"}]
      - [{name: net.ipv4.ip_local_reserved_ports, value: "1"}, {name: kernel.msgmax, value: "1"}]
      - [{name: net.ipv4.tcp_keepalive_time, value: "1"}, {name: net.ipv4.tcp_rmem, value: "1"}]
      - [{name: net.ipv4.tcp_notsent_lowat, value: "1"}]
      - [{name: net.ipv4.tcp_slow_start_after_idle, value: "1"}]
      - [{name: net/ipv4/tcp_syncookies, value: "1"}]
    spec volumes:
      - [{name: a, hostPath: {path: /a}}]
      - [{name: b, hostPath: {path: /a}}, {name: a, hostPath: {path: /b}}, {name: c, nfs: {server: a, path: /a}}]
      - [{name: a}, {name: b, configMap: {name: a}}, {name: c, persistentVolumeClaim: {claimName: a}}, {name: d, csi: {driver: a}}]
      - [{name: a, image: {reference: a}}]
      - [{name: a, gitRepo: {repository: a}}, {name: b, flexVolume: {driver: a/b}}]
    metadata annotations:
      - {container.apparmor.security.beta.kubernetes.io/main: unconfined}
      - {container.apparmor.security.beta.kubernetes.io/main: localhost/a, container.apparmor.security.beta.kubernetes.io/init: runtime/default}
      - {container.apparmor.security.beta.kubernetes.io/main: unconfined, container.apparmor.security.beta.kubernetes.io/helper: unconfined}
      - {seccomp.security.alpha.kubernetes.io/pod: unconfined}
      - {container.seccomp.security.alpha.kubernetes.io/main: unconfined, container.seccomp.security.alpha.kubernetes.io/init: docker/default}
  container-fields:
    securityContext: [<absent>, {privileged: true}]
    securityContext privileged: [false]
    securityContext allowPrivilegeEscalation: [true, <absent>]
    securityContext capabilities: [<absent>, {drop: [all]}, {drop: [ALL], add: [NET_BIND_SERVICE]}, {drop: [ALL], add: [CHOWN]}, {add: [SYS_TIME, NET_RAW]}]
    securityContext runAsNonRoot: [true, false]
    securityContext runAsUser: [0, 1000]
    securityContext procMount: [Unmasked, Default]
    securityContext seccompProfile: *seccomp
    securityContext appArmorProfile: *apparmor
    securityContext seLinuxOptions: *selinux
    securityContext windowsOptions: *windows
    ports: [[{containerPort: 80}], [{containerPort: 80, hostPort: 80}, {containerPort: 443, hostPort: 443}], [{containerPort: 9, hostPort: 9}]]
    livenessProbe: [{httpGet: {port: 80, host: a.example.com}}, {tcpSocket: {port: 80, host: b.example.com}}, {httpGet: {port: 80}}]
    lifecycle: [{preStop: {httpGet: {port: 80, host: c.example.com}}}]
  updates:
    - {at: [metadata, labels], value: {a: b}}
    - {at: [metadata, annotations, seccomp.security.alpha.kubernetes.io/pod], value: runtime/default}
    - {at: [spec, activeDeadlineSeconds], value: 100000}
    - {at: [spec, containers, 0, image], value: b}
    - {at: [spec, initContainers, 0, image], value: b}
    - {at: [spec, ephemeralContainers], value: [{name: debug, image: a}], subresource: ephemeralcontainers}
    - {at: [spec, ephemeralContainers], value: [{name: debug, image: a, securityContext: *restricted}], subresource: ephemeralcontainers}
