"""Decides whether an annotation that Kubus does not apply is harmless, or only asks for HTTPS.

An annotation of an Ingress controller is harmless only if it is listed here. To belong in the list, it must neither
restrict which clients reach a backend, nor change which requests a path covers.
"""

import re

NGINX_PREFIX = "nginx.ingress.kubernetes.io/"
# The last alternative finds access rules under a misspelled or custom prefix.
CONTROLLER_ANNOTATION = re.compile(
    r"(([a-z0-9.-]+\.)?ingress\.kubernetes\.io|haproxy\.(org|com)|haproxy-ingress\.github\.io|nginx\.(org|com)"
    r"|konghq\.com|k8s\.apisix\.apache\.org|ingress\.pomerium\.io|haproxy\.router\.openshift\.io|higress\.io)/"
    r"|zalando\.org/skipper-"
    r"|([^/]*/)?(auth-(type|url|secret|tls-secret)|(allow|white|deny)list-source-range)$"
)

# Names without their prefix, because controllers copy each other's names. A * stands for any text.
_HARMLESS_NAMES = (
    # Rate limits. The address lists only exempt clients from a limit.
    "limit-rps limit-rpm limit-connections limit-burst-multiplier limit-rate limit-rate-after limit-whitelist",
    "limit-allowlist limit-req-* rate-limit-* global-rate-limit*",
    # Sizes, buffers, timeouts and retries
    "*-body-size *buffer* proxy-max-temp-file-size *timeout* proxy-next-upstream* retries keepalive max-conns",
    # The choice of an endpoint, and the connection to it
    "affinity* session-cookie-* cookie-persistence service.sticky.* load-balance lb-method upstream-hash-by* canary-*",
    "service-upstream upstream-vhost preserve-host proxy-http-version connection-proxy-header proxy-ssl-* fastcgi-*",
    "secure-backends grpc-backend *-services service.serversscheme backend-protocol* healthcheck-* success-codes",
    "ssl-passthrough-http-port",
    # Responses
    "enable-cors cors-* custom-headers custom-http-errors default-backend disable-proxy-intercept-errors hsts*",
    "proxy-cookie-* proxy-redirect-* http2-push-preload server-tokens add-base-url base-url-scheme",
    # The path that a backend receives. The rewrite-target of ingress-nginx is applied, and does not get here.
    "rewrite-target rewrites path-rewrite strip-path x-forwarded-prefix",
    # Redirects between the names and schemes of one site
    "*ssl-redirect* redirect-to-https from-to-www-redirect preserve-trailing-slash relative-redirects app-root",
    "https-redirect-status-code use-port-in-redirects permanent-redirect-code temporal-redirect-code",
    # Listeners, server certificates and cloud load balancers
    "ssl-ciphers ssl-prefer-server-ciphers ssl-policy certificate-arn listen-ports* target-type tags group.name",
    "router.tls router.tls.certresolver router.tls.domains.* router.priority ssl-protocols",
    "load-balancer-name subnets ip-address-type group.order backends *forwarding-rule *target-proxy url-map",
    # Keys of ingress-nginx's ConfigMap, which have no effect as annotations there either
    "use-forwarded-headers compute-full-forwarded-for use-gzip use-http2 keep-alive* enable-websocket*",
    # Logs, traces and copies of requests
    "enable-access-log enable-rewrite-log *opentelemetry* *opentracing* *influxdb* mirror-*",
    # Kubus requires all access rules, which is never more open.
    "satisfy",
)
HARMLESS_NAME = re.compile("|".join(re.escape(name).replace(r"\*", ".*") for name in " ".join(_HARMLESS_NAMES).split()))
HARMLESS_SETTINGS = {("scheme", "internet-facing")}
# Any other entry point of Traefik may listen only on a private network.
PUBLIC_ENTRY_POINTS = re.compile(r"(web|websecure|https?)(\s*,\s*(web|websecure|https?))*")
# The settings by which controllers keep plain HTTP from all hosts of an Ingress, in the form name=value
HTTPS_ONLY_SETTING = re.compile(
    r"(ingress\.)?allow-http=false|(force-ssl-redirect|redirect-to-https|router\.tls)=true|force-https=(enabled|true)"
    r'|ssl-redirect=\d{2,5}|router\.entrypoints=(websecure|https)|listen-ports=(?!.*"http").*"https".*',
    re.IGNORECASE | re.DOTALL,
)
DISABLING_VALUES = ("off", "none", "false")

_HARMLESS_DIRECTIVE = (
    r"add_header|more_set_headers|more_clear_headers|proxy_hide_header|expires|charset|gzip\w*|access_log|server_tokens"
    r"|\w+_timeout|\w+_buffer(?:s|ing|_size)|client_max_body_size|proxy_http_version|chunked_transfer_encoding"
    # A backend may trust any other request header because the proxy sets it.
    r"|proxy_set_header\s++(?i:Upgrade|Connection|Host|X-Real-IP|X-Forwarded-[\w-]++)"
)
_ARGUMENT = r"""(?:"[^"\\]*+"|'[^'\\]*+'|[^\s;{}"'#\\]++)"""
HARMLESS_SNIPPET = re.compile(rf"(?:\s++|#[^\n]*+|(?:{_HARMLESS_DIRECTIVE})(?:\s++{_ARGUMENT})++\s*+;)*+")

# Client certificates belong to the TLS connection, and a server snippet to the server block of a host.
HOST_WIDE_NAME = re.compile(r"auth-tls-|client-ca|mtls|mutual-auth|tls\.options|(server|frontend-config)-snippet")
PATH_MATCHING_NAME = re.compile(r"regex|path|match|rule-type")


def requires_https(annotation: str, value: str) -> bool:
    return bool(HTTPS_ONLY_SETTING.fullmatch(f"{annotation.rpartition('/')[2]}={value}"))


def is_harmless(annotation: str, value: str) -> bool:
    name = annotation.rpartition("/")[2]
    if not value or (value.lower() in DISABLING_VALUES and not name.endswith("secret")):
        return True
    if name == "router.entrypoints":
        return bool(PUBLIC_ENTRY_POINTS.fullmatch(value))
    if "snippet" in name:
        return bool(HARMLESS_SNIPPET.fullmatch(value))
    return bool(HARMLESS_NAME.fullmatch(name)) or (name, value) in HARMLESS_SETTINGS
