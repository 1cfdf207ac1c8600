# The material from which schemas.py generates CRD schemas, values and CEL expressions.

# Strings near the limits of each format.
formats:
  date-time: ["2020-02-03T04:05:06Z", "2020-02-03t04:05:06z", "2020-02-03 04:05:06Z", "2020-02-03T04:05:06", "2020-02-30T04:05:06Z",
    "2020-02-03T24:00:00Z", "2020-02-03T04:05:60Z", "2020-02-03T04:05:06.1234567891+01:00", "2020-02-03T04:05:06+0100",
    "2020-02-03T04:05:06+99:00", "2020-02-03T04:05:06,5Z", "2020-02-03T04:05Z", "2020-02-03", ""]
  date: ["2020-02-03", "2020-2-3", "2020-02-30", "0000-01-01", "2020-02-03T04:05:06Z", "2020-02- 3", ""]
  duration: [1h, 1h30m, -1.5s, "0", 1d, 2 weeks, 1d 2h, P1D, 1 Hour, 1y, 1.5d, "1", 3 mins, 1hrs, ""]
  byte: [YQ==, YQ, YWJj, "YQ==\n", YQ==YQ==, a-_a, "===="  , ""]
  email: [a@b.c, Ada <a@b.c>, <a@b>, a@b, a, a@, "@b", a b@c.d, '"a b"@c.d', a..b@c.d, a@b..c, a@b.c (Ada), é@é.com, a+b@c_d, " a@b.c ", ""]
  hostname: [a, a.b, a.bc, a.bc., é.com, 1.2.3.4, a-b, ab-c, a-, -a, a_b.com, a-b.example.com, a.b1, a.b-c, a..com, A.COM, ""]
  uri: ["https://a.b/c?d#e", /a, a/b, "a:b", "http://a b/", "http://a/b c", "http://a:x/", "http://a/%zz", "*", "//a", ":a", "http://[::1]:80", ""]
  ipv4: [1.2.3.4, 01.2.3.4, "::ffff:1.2.3.4", 1.2.3, 256.1.1.1, "::1", " 1.2.3.4", ""]
  ipv6: ["::1", "::ffff:1.2.3.4", "fe80::1%eth0", 1.2.3.4, "1:2:3:4:5:6:7", "00001::", "::ffff:01.2.3.4", "ABCD::", ""]
  cidr: [1.2.3.0/24, 1.2.3.4/8, 01.2.3.4/8, 1.2.3.4/33, 1.2.3.4/08, 1.2.3.4/255.0.0.0, "::/0", "::1/129", 1.2.3.4, ""]
  mac: ["01:23:45:67:89:ab", 01-23-45-67-89-AB, "01:23-45:67:89:ab", 0123.4567.89ab, 0123.4567.89ab.cdef, "01:23:45:67:89:ab:cd:ef", "01:23:45", ""]
  uuid: &uuids [6ba7b810-9dad-31d1-00b4-00c04fd430c8, 6ba7b810-9dad-41d1-80b4-00c04fd430c8, 6BA7B8109DAD51D180B400C04FD430C8,
    6ba7b810-9dad41d1-80b4-00c04fd430c8, 6ba7b810-9dad-41d1-00b4-00c04fd430c8, 6ba7-b8109dad-41d1-80b4-00c04fd430c8, ""]
  uuid3: *uuids
  uuid4: *uuids
  uuid5: *uuids
  isbn: &books ["0321751043", 978-0321751041, 0 321 75104 3, "0321751044", 080442957X, 080442957x, ""]
  isbn10: *books
  isbn13: *books
  creditcard: ["4111111111111111", 4111-1111-1111-1111, 4111.1111.1111.1111, "4111111111111112", "0000000000000000", "378282246310005", ""]
  ssn: [123-45-6789, 123 45 6789, "123456789", 123-456789, ""]
  hexcolor: ["#fff", FFFFFF, "#ffff", ""]
  rgbcolor: ["rgb(0, 10,255)", "rgb(256,0,0)", "rgb(01,0,0)", "RGB(0,0,0)", ""]
  bsonobjectid: [507f1f77bcf86cd799439011, 507f1f77, ""]
  k8s-short-name: &names [a, a-b, a.b, A, 1a, -a, ""]
  k8s-long-name: *names
  password: [a, ""]
  unknown: [a, ""]

# Values by type.
values:
  string: [a, b, abc, "", é, Abc, "1", 50%]
  integer: [0, 1, 2, 3, -1, 10, 2.0, 9007199254740993]
  number: [0, 1, 2, 1.5, 0.3, -2.5, 2.0, 10]
  boolean: [true, false]
  any: [null, a, 1, 1.5, true, [], [a], [null], {}, {a: 1}, {a: null}, {a: {b: 1}}, [{a: 1}]]
  resource:
    - {apiVersion: v1, kind: A}
    - {apiVersion: a/b/c, kind: A}
    - {apiVersion: v1, kind: a b}
    - {apiVersion: v1, kind: 1}
    - {kind: A}
    - {apiVersion: v1, kind: A, metadata: null}
    - {apiVersion: v1, kind: A, metadata: {name: a, unknown: 1}, a: 1}
    - {apiVersion: v1, kind: A, metadata: {name: a/b}}
    - {apiVersion: v1, kind: A, metadata: {generateName: a/}}
    - {apiVersion: v1, kind: A, metadata: {generation: -1}}
    - {apiVersion: v1, kind: A, metadata: {labels: {a: 1}}}
    - {apiVersion: v1, kind: A, metadata: {labels: {a b: c}}}
    - {apiVersion: v1, kind: A, metadata: {managedFields: [{operation: Other}]}}
    - {apiVersion: v1, kind: A, metadata: {creationTimestamp: null, finalizers: [a]}}

properties: [a, b, c, namespace, x-y]

# Keywords that suit each type. Those of `any` are added to all types, and `faults` are usually invalid.
keywords:
  string: [{maxLength: 2}, {minLength: 1}, {pattern: "^[a-z]+$"}, {pattern: '\pL'}, {enum: [a, b]}, {anyOf: [{maxLength: 1}, {pattern: c$}]},
    {not: {enum: [a]}}, {x-kubernetes-int-or-string: true}, {format: int32}]
  integer: &numbers [{minimum: 1}, {maximum: 2}, {minimum: 1, exclusiveMinimum: true}, {maximum: 2, exclusiveMaximum: true}, {multipleOf: 2},
    {multipleOf: 0}, {multipleOf: -1}, {multipleOf: 0.5}, {enum: [1, 2]}, {enum: [1.5, 2.0]}, {format: int64}, {format: date},
    {oneOf: [{minimum: 1}, {maximum: 2}]}, {minimum: 1.5}]
  number: *numbers
  boolean: [{enum: [true]}]
  array: [{maxItems: 1}, {minItems: 1}, {x-kubernetes-list-type: set}, {x-kubernetes-list-type: atomic}, {enum: [[], [a]]},
    {allOf: [{items: {minLength: 2}}]}]
  object: [{maxProperties: 1}, {minProperties: 1}, {required: [a]}, {x-kubernetes-map-type: atomic}, {x-kubernetes-preserve-unknown-fields: true},
    {additionalProperties: true}, {additionalProperties: false}, {oneOf: [{required: [a]}, {required: [b]}]},
    {anyOf: [{properties: {b: {minLength: 1}}}]}, {not: {required: [c]}}, {default: {}}]
  any: [{nullable: true}, {description: text}, {not: {}}, {allOf: [{}]}, {example: 1}, {enum: [null, a, 1]}]
  faults: [{type: ""}, {type: "null"}, {pattern: "("}, {pattern: (?=a)}, {uniqueItems: true}, {$ref: a}, {id: a}, {$schema: a}, {definitions: {a: {}}},
    {dependencies: {a: [b]}}, {additionalItems: false}, {patternProperties: {a: {}}}, {items: [{type: string}]}, {items: {type: string}},
    {properties: {a: {type: string}}}, {maxLength: -1}, {maxItems: -1}, {default: null}, {enum: []}, {required: [z]},
    {anyOf: [{type: string}]}, {anyOf: [{description: a}]}, {allOf: [{nullable: true}]}, {oneOf: [{default: 1}]}, {not: {title: a}},
    {anyOf: [{additionalProperties: false}]}, {anyOf: [{additionalProperties: {}}]}, {anyOf: [{properties: {metadata: {}}}]},
    {allOf: [{x-kubernetes-validations: [{rule: "true"}]}]}, {anyOf: [{type: integer}, {type: string}]},
    {x-kubernetes-list-type: map}, {x-kubernetes-list-type: other}, {x-kubernetes-list-map-keys: [a]}, {x-kubernetes-map-type: granular},
    {x-kubernetes-embedded-resource: true}, {x-kubernetes-int-or-string: true}, {x-kubernetes-preserve-unknown-fields: false}]

# Schemas without children.
special:
  - {x-kubernetes-int-or-string: true}
  - {x-kubernetes-int-or-string: true, anyOf: [{type: integer}, {type: string}]}
  - {x-kubernetes-int-or-string: true, anyOf: [{type: integer, format: int32}, {type: string}]}
  - {x-kubernetes-int-or-string: true, allOf: [{anyOf: [{type: integer}, {type: string}]}, {maxLength: 2}]}
  - {x-kubernetes-preserve-unknown-fields: true}
  - {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
  - {type: object, x-kubernetes-embedded-resource: true, properties: {a: {type: integer}}}

# Validation rules by the type or format of `self`.
rules:
  string: ["self != 'a'", "size(self) < 3", "self.matches('^a')", "self.startsWith(oldSelf)", "int(self) > 0"]
  duration: ["self > duration('1h')"]
  date: &times ["self > timestamp('2020-01-01T00:00:00Z')", "self.getHours() == 4"]
  date-time: *times
  byte: ["size(self) == 1"]
  integer: ["self > 1", "self >= oldSelf", "self % 2 == 0", "type(self) == int"]
  number: ["self > 1.0", "self > 1", "self == 1", "type(self) == double"]
  boolean: [self]
  array: ["size(self) < 2", "self.all(e, e in oldSelf)", "self.all(e, self.exists_one(f, e == f))", "self + self == self", "self.isSorted()"]
  object: ["has(self.a)", "has(self.a) == has(oldSelf.a)", "self.a == self.b", "size(self) < 2", "self.all(k, k != 'a')", "self.?a.hasValue()",
    "has(self.__namespace__)", "has(self.namespace)", "self.namespace == oldSelf.namespace", "has(self.x__dash__y)", "self.kind == 'A'", "self.a != null"]
  any: ["self == oldSelf", "self != oldSelf", "true", "false", "self == 1 || self == 'a'", "oldSelf.hasValue()", self]
rule-options: [{message: text}, {message: "a\nb"}, {messageExpression: "'a' + 'b'"}, {messageExpression: self}, {messageExpression: " "}, {reason: FieldValueForbidden},
  {reason: Other}, {reason: ""}, {fieldPath: .a}, {fieldPath: "['x-y']"}, {fieldPath: ".a[0]"}, {optionalOldSelf: true}, {optionalOldSelf: false}]

# A grammar of CEL expressions by result type. <name> stands for an expression of that type.
expressions:
  bool: ["true", "false", "!(<bool>)", "(<bool> && <bool>)", "(<bool> || <bool>)", "(<int> < <int>)", "(<int> <= <double>)", "(<uint> > <int>)", "(<string> < <string>)",
    "(<ints> == <ints>)", "(<int> in <ints>)", "(<string> in <map>)", "(<map> == <map>)", "(dyn(<int>) == <double>)", "<string>.matches(<regex>)",
    "<string>.contains(<string>)", "<ints>.all(x, x > <int>)", "<ints>.exists_one(x, x == <int>)", "<map>.exists(k, v, v == <int>)", "<ints>.isSorted()",
    "sets.contains(<ints>, <ints>)", "sets.intersects(<strings>, <strings>)", "has(<map>.a)", "<optional>.hasValue()", "bool(<string>)",
    "(<quantity> == <quantity>)", "<quantity>.isLessThan(<quantity>)", "<quantity>.isInteger()", "isQuantity(<amount>)", "isURL(<link>)", "isIP(<address>)",
    "isCIDR(<range>)", "ip.isCanonical(<address>)", "ip(<address>).isGlobalUnicast()", "ip(<address>).isLoopback()", "cidr(<range>).containsIP(<address>)",
    "cidr(<range>).containsCIDR(<range>)", "isSemver(<version>)", "isSemver(<version>, true)", "(semver(<version>) == semver(<version>))",
    "(<timestamp> < <timestamp>)", "(<duration> > <duration>)", "format.dns1123Label().validate(<string>).hasValue()",
    "format.uri().validate(<link>).hasValue()", "format.named(<string>).hasValue()", "(type(<int>) == int)", "(size([<int>, <string>]) > 0)",
    "(size([dyn(<int>), <int>]) > 0)", "(size([<ints>, []]) > 0)", "(size([<string>, null]) > 0)", "(size({'a': <int>, 'b': <string>}) > 0)", "(size({<double>: 1}) > 0)",
    "(size([[<int>], [<string>]]) > 0)", "cel.bind(x, <bool>, x)"]
  int: ["0", "1", "2", "-1", "7", "9223372036854775807", "0x10", "(<int> + <int>)", "(<int> * <int>)", "(<int> / <int>)", "(<int> % <int>)", "-(<int>)", "size(<string>)",
    "size(<bytes>)", "<ints>.size()", "<ints>[<int>]", "<map>[<string>]", "int(<string>)", "int(<double>)", "int(<uint>)", "int(<timestamp>)", "<ints>.sum()", "<ints>.min()",
    "<ints>.indexOf(<int>)", "<string>.indexOf(<string>)", "<string>.lastIndexOf(<string>, <int>)", "(<bool> ? <int> : <int>)", "<optional>.orValue(<int>)",
    "<optional>.value()", "<quantity>.asInteger()", "sign(<quantity>)", "<quantity>.sign()", "<quantity>.compareTo(<quantity>)", "ip(<address>).family()",
    "cidr(<range>).prefixLength()", "semver(<version>).compareTo(semver(<version>))", "semver(<version>, true).minor()", "<timestamp>.getHours(<zone>)",
    "<timestamp>.getDayOfWeek()", "<duration>.getMinutes()", "<duration>.getMilliseconds()", "math.greatest(<int>, <int>)", "math.abs(<int>)"]
  uint: [0u, 3u, 18446744073709551615u, "uint(<int>)", "uint(<double>)", "uint(<string>)", "(<uint> - <uint>)"]
  double: ["0.0", "1.5", "-2.5", "1e10", "1e-7", "1234.5678", "(<double> / <double>)", "(<double> * <double>)", "double(<int>)", "double(<string>)", "<quantity>.asApproximateFloat()"]
  string: ["''", "'a'", "'b'", "'a,b'", "' Ab '", "'é'", "'12'", "'1.5'", "'true'", "'uuid'", "(<string> + <string>)", "string(<int>)", "string(<double>)", "string(<bytes>)",
    "string(<timestamp>)", "string(<duration>)", "string(<uint>)", "<string>.charAt(<int>)", "<string>.substring(<int>)", "<string>.substring(<int>, <int>)", "<string>.upperAscii()",
    "<string>.trim()", "<string>.replace(<string>, <string>)", "<string>.replace(<string>, <string>, <int>)", "<string>.find(<regex>)", "<strings>.join(<string>)",
    "strings.quote(<string>)", "<string>.reverse()", "<template>.format([<int>])", "<template>.format([<string>, <double>])", "<template>.format([<double>])",
    "url(<link>).getHost()", "url(<link>).getHostname()", "url(<link>).getPort()", "url(<link>).getEscapedPath()", "string(ip(<address>))",
    "string(cidr(<range>).masked())", "base64.encode(<bytes>)", "jsonpatch.escapeKey(<string>)"]
  bytes: ["b'a'", 'b''\xff''', "bytes(<string>)", "(<bytes> + <bytes>)"]
  ints: ["[]", "[1, 2]", "[2, 1, 2]", "[<int>, <int>]", "(<ints> + <ints>)", "<ints>.map(x, x * <int>)", "<ints>.filter(x, x > <int>)", "<ints>.transformList(i, v, i + v)",
    "[?<optional>, 1]", "optional.unwrap([<optional>, <optional>])", "[<optional>].unwrapOpt()"]
  strings: ["['a', 'b']", "[<string>]", "<string>.split(<string>)", "<string>.split(<string>, <int>)", "<string>.findAll(<regex>)", "<string>.findAll(<regex>, <int>)"]
  map: ["{}", "{'a': 1}", "{'a': 1, 'b': 2}", "{<string>: <int>, <string>: <int>}", "{?'a': <optional>}", "<map>.transformMap(k, v, v + <int>)"]
  optional: ["optional.none()", "optional.of(1)", "optional.ofNonZeroValue(<int>)", "<map>.?a", "<ints>[?<int>]", "<optional>.or(<optional>)", "<optional>.optMap(x, x + 1)",
    "<ints>.first()", "<ints>.last()"]
  timestamp: ["timestamp('2020-01-02T03:04:05Z')", "timestamp('2020-12-31T23:04:05.10-01:30')", "timestamp(<int>)", "timestamp(<string>)", "(<timestamp> + <duration>)"]
  duration: ["duration('90m')", "duration('-1.5s')", "duration(<string>)", "(<timestamp> - <timestamp>)", "(<duration> + <duration>)"]
  quantity: ["quantity('1')", "quantity(<amount>)", "<quantity>.add(<quantity>)", "<quantity>.sub(<int>)"]
  amount: ["'1Gi'", "'1000m'", "'500m'", "'-2k'", "'1e3'", "'1.0'", "'1.5Ki'", "'9999999999999999999999G'", "'1K'", "''"]
  regex: ["'^a'", "'[a-z]'", "'.*'", "''", "'['", "'(?=a)'", "'(?i)A'"]
  template: ["'%s'", "'%d'", "'%.2f'", "'%e'", "'%x'", "'%s %s'", "'%s%%'", "'%q'"]
  link: ["'https://a.b:80/c d?e=f'", "'https://[::1]/'", "'https://User@A.b/%2f#g'", "'/a'", "'a/b'", "'a:b'", "'https://a:b/'", "''"]
  address: ["'1.2.3.4'", "'127.0.0.1'", "'01.2.3.4'", "'::1'", "'2001:DB8::'", "'::ffff:1.2.3.4'", "'fe80::1%a'", "'255.255.255.255'"]
  range: ["'1.2.3.0/24'", "'1.2.3.4/8'", "'1.2.3.4/08'", "'::/0'", "'2001:db8::1/32'", "'1.2.3.4'"]
  version: ["'1.2.3'", "'1.2.3+x'", "'1.2.3-rc.1'", "'v1.2'", "'01.2.3'", "'1-a'", "'1.2.3-01'"]
  zone: ["'UTC'", "'Europe/Berlin'", "'-02:30'", "'Nowhere'"]

# Expressions that only a policy can evaluate.
policy-expressions:
  bool: [object.spec.paused, request.dryRun, "has(object.metadata.labels)", "(oldObject == null)", "(params == null)", "authorizer.path('/').check('get').allowed()",
    "authorizer.requestResource.check('get').allowed()", "has(namespaceObject.status.conditions)", variables.flag]
  int: [object.spec.replicas, namespaceObject.metadata.generation, variables.count, variables.missing]
  string: [object.metadata.name, request.userInfo.username, request.uid, request.nme, namespaceObject.metadata.name]
  strings: [request.userInfo.groups, "object.spec.containers.map(c, c.name)"]
