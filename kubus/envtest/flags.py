"""The flags of `etcd` and `kube-apiserver`, their parser, and the text of `--help`.

envtest searches the help for lines that start with a flag. It passes `--unsafe-no-fsync` only if etcd lists it, and
`--insecure-port` only if kube-apiserver lists it.
"""

from collections.abc import Sequence

ETCD, KUBE_APISERVER = "etcd", "kube-apiserver"
TEXT, LIST, BOOL, NUMBER = "string", "strings", "bool", "int"
_BOOLEANS = dict.fromkeys(("1", "t", "T", "true", "True", "TRUE"), True)
_BOOLEANS |= dict.fromkeys(("0", "f", "F", "false", "False", "FALSE"), False)
_SINGLE_MEMBER = "Has no effect, because the datastore has one member."

FLAGS: dict[str, dict[str, tuple[str, str]]] = {
    ETCD: {
        "data-dir": (TEXT, "Directory for the data and sockets of etcd and kube-apiserver."),
        "listen-client-urls": (LIST, "One HTTP URL at which to serve /health and the etcd API."),
        "unsafe-no-fsync": (BOOL, "Do not wait until writes are on the disk."),
        "log-level": (TEXT, "debug, info, warn, error, panic or fatal."),
        "advertise-client-urls": (LIST, _SINGLE_MEMBER),
        "listen-peer-urls": (LIST, _SINGLE_MEMBER),
        "initial-advertise-peer-urls": (LIST, _SINGLE_MEMBER),
        "heartbeat-interval": (NUMBER, _SINGLE_MEMBER),
        "election-timeout": (NUMBER, _SINGLE_MEMBER),
    },
    KUBE_APISERVER: {
        "etcd-servers": (LIST, "URL of the etcd program from the same directory."),
        "bind-address": (TEXT, "IP address to listen on."),
        "secure-port": (NUMBER, "HTTPS port to listen on."),
        "advertise-address": (TEXT, "IP address in the endpoints of the Service default/kubernetes."),
        "endpoint-reconciler-type": (TEXT, "With none, the Service default/kubernetes has no endpoints."),
        "cert-dir": (TEXT, "Directory that contains apiserver.crt and apiserver.key."),
        "tls-cert-file": (TEXT, "Serving certificate to use instead of the one in the certificate directory."),
        "tls-private-key-file": (TEXT, "Private key of that certificate."),
        "client-ca-file": (TEXT, "CA bundle that verifies client certificates."),
        "token-auth-file": (TEXT, "CSV file of static bearer tokens."),
        "anonymous-auth": (BOOL, "Accept requests without credentials as system:anonymous (default true)."),
        "authentication-config": (TEXT, "File with an AuthenticationConfiguration."),
        "oidc-issuer-url": (TEXT, "URL of an OpenID Connect provider."),
        "oidc-client-id": (TEXT, "Audience that ID tokens must have."),
        "oidc-ca-file": (TEXT, "CA bundle that verifies the provider."),
        "oidc-username-claim": (TEXT, "Claim that contains the user name."),
        "oidc-username-prefix": (TEXT, "Prefix for user names."),
        "oidc-groups-claim": (TEXT, "Claim that contains the groups."),
        "oidc-groups-prefix": (TEXT, "Prefix for group names."),
        "oidc-signing-algs": (LIST, "Accepted signing algorithms."),
        "service-account-issuer": (LIST, "Issuer of ServiceAccount tokens. Further values are only audiences."),
        "service-account-key-file": (LIST, "Files with the EC P-256 keys or certificates that verify these tokens."),
        "service-account-signing-key-file": (TEXT, "File with the EC P-256 key that signs these tokens."),
        "service-account-extend-token-expiration": (BOOL, "Extend the default tokens of Pods (default true)."),
        "api-audiences": (LIST, "Audiences that ServiceAccount tokens may have (default: the issuer)."),
        "proxy-client-cert-file": (TEXT, "Client certificate for requests to aggregated API servers."),
        "proxy-client-key-file": (TEXT, "Private key of that certificate."),
        "requestheader-client-ca-file": (TEXT, "CA bundle with which aggregated API servers verify that certificate."),
        "requestheader-allowed-names": (LIST, "Common names that they accept."),
        "requestheader-username-headers": (LIST, "Headers from which they read the user name."),
        "requestheader-uid-headers": (LIST, "Headers from which they read the UID."),
        "requestheader-group-headers": (LIST, "Headers from which they read the groups."),
        "requestheader-extra-headers-prefix": (LIST, "Prefixes of the headers with further attributes."),
        "enable-aggregator-routing": (BOOL, "Has no effect, because Kubus always connects to a Service's endpoints."),
        "authorization-mode": (LIST, "RBAC, and optionally Node."),
        "authorization-config": (TEXT, "File with an AuthorizationConfiguration."),
        "enable-admission-plugins": (LIST, "Admission plugins to enable in addition to the default ones."),
        "disable-admission-plugins": (LIST, "Default admission plugins to disable."),
        "admission-control-config-file": (TEXT, "File with an AdmissionConfiguration."),
        "allow-privileged": (BOOL, "Allow privileged containers. Only true is supported."),
        "service-cluster-ip-range": (TEXT, "IPv4 CIDR for Services, optionally followed by a comma and an IPv6 CIDR."),
        "service-node-port-range": (TEXT, "Port range for NodePort Services."),
        "emulated-version": (TEXT, "Kubernetes version, such as 1.33."),
        "kubus-download-version": (TEXT, "The suite's DownloadBinaryAssetsVersion. Set by Kubus."),
        "kubus-assets-directory": (TEXT, "The suite's BinaryAssetsDirectory. Set by Kubus."),
        "feature-gates": (LIST, "NAME=true|false pairs for the feature gates that Kubus supports."),
        "runtime-config": (LIST, "GROUP/VERSION=true|false pairs for the beta APIs that Kubus supports."),
        "encryption-provider-config": (TEXT, "File with an EncryptionConfiguration."),
        "event-ttl": (TEXT, "Duration for which Events are retained."),
        "max-requests-inflight": (NUMBER, "First part of the concurrency limit (default 400)."),
        "max-mutating-requests-inflight": (NUMBER, "Second part of the concurrency limit (default 200)."),
        "enable-priority-and-fairness": (BOOL, "If false, there is no concurrency limit (default true)."),
        "shutdown-delay-duration": (TEXT, "Duration for which the server keeps serving after SIGTERM."),
        "audit-policy-file": (TEXT, "File with an audit Policy."),
        "audit-log-path": (TEXT, "Path of the audit log, or - for standard output."),
        "audit-log-format": (TEXT, "Only json is supported."),
        "audit-log-maxage": (NUMBER, "Days for which rotated audit logs are kept."),
        "audit-log-maxbackup": (NUMBER, "Number of rotated audit logs to keep."),
        "audit-log-maxsize": (NUMBER, "Size in megabytes at which the audit log is rotated."),
        "profiling": (BOOL, "Only false is supported."),
        "v": (NUMBER, "Log verbosity. Debug messages are logged from 4."),
    },
}


class StartError(Exception):
    """A program cannot start, for example because a flag is invalid or unsupported."""


class Values:
    """The parsed flags. If a flag is repeated, a list has all its values, and another type has the last one."""

    def __init__(self, given: dict[str, list[str]]) -> None:
        self._given = given

    def text(self, name: str, default: str = "") -> str:
        return self._given.get(name, [""])[-1] or default

    def with_text(self, name: str, value: str) -> Values:
        return Values(self._given | {name: [value]})

    def required(self, name: str) -> str:
        if not self.text(name):
            raise StartError(f"--{name} is required")
        return self.text(name)

    def items(self, name: str) -> list[str]:
        return [item.strip() for value in self._given.get(name, ()) for item in value.split(",") if item.strip()]

    def number(self, name: str, default: int = 0) -> int:
        return int(self.text(name, str(default)))

    def is_true(self, name: str, *, default: bool = False) -> bool:
        return _BOOLEANS[self.text(name, str(default))]

    def switches(self, name: str) -> dict[str, bool]:
        """Return the NAME=true|false pairs of a list flag. A name without a value is true. Raises StartError."""
        pairs = (item.partition("=") for item in self.items(name))
        return {key.strip(): _parse_bool(name, value.strip() or "true") for key, _, value in pairs}


def parse(program: str, words: Sequence[str]) -> Values:
    """Parse a program's arguments. Raises StartError, which names all unsupported flags at once."""
    given: dict[str, list[str]] = {}
    unknown: list[str] = []
    rest = [word for word in reversed(words) if word]  # envtest's argument templates can yield empty arguments
    while rest:
        word = rest.pop()
        name, has_value, value = word.lstrip("-").partition("=")
        name = name.replace("_", "-")
        if not word.startswith("-") or name not in FLAGS[program]:
            unknown.append(word.partition("=")[0])
            continue
        kind = FLAGS[program][name][0]
        if not has_value:
            if kind != BOOL and not rest:
                raise StartError(f"--{name} needs a value")
            value = "true" if kind == BOOL else rest.pop()
        if kind == BOOL:
            _parse_bool(name, value)
        elif kind == NUMBER and not (value.isascii() and value.isdigit()):
            raise StartError(f"--{name}: expected a non-negative integer, but got {value!r}")
        given.setdefault(name, []).append(value)
    if unknown:
        raise StartError(f"unknown flag: {', '.join(unknown)}; `{program} --help` lists the flags that Kubus supports")
    return Values(given)


def format_help(program: str) -> str:
    rows = [f"  --{name} {kind}\n        {text}" for name, (kind, text) in FLAGS[program].items()]
    return "\n".join([f"Usage: {program} [FLAG...]\n\nKubus' replacement for {program} in envtest.\n\nFlags:", *rows])


def _parse_bool(name: str, value: str) -> bool:
    if value not in _BOOLEANS:
        raise StartError(f"--{name}: expected true or false, but got {value!r}")
    return _BOOLEANS[value]
