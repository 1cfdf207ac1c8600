"""Compiles the AuthenticationConfiguration, which defines the trusted JWT issuers and how claims map to users.

In the cluster config, `apiserver.oidc` is a short form for one issuer. `apiserver.authentication` is the full
apiserver.config.k8s.io/v1 format, with CEL expressions over `claims` and `user`. An invalid configuration stops the API
server from starting. CEL is loaded only if the configuration has an expression.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from kubus.actors.apiserver.authentication.config_files import (
    InvalidConfigurationError,
    check_kind,
    expect_bool,
    expect_fields,
    load_configuration,
)
from kubus.actors.apiserver.authentication.identities import authenticated_identity
from kubus.actors.apiserver.request.call import PUBLIC_PATHS, Identity
from kubus.api.config import ApiServerConfig, OidcConfig

API_VERSIONS = ("apiserver.config.k8s.io/v1", "apiserver.config.k8s.io/v1beta1", "apiserver.config.k8s.io/v1alpha1")
KIND = "AuthenticationConfiguration"
ALGORITHMS = ("RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512")
MAX_ISSUERS = 64
NO_PREFIX = "-"  # the apiserver.oidc.username_prefix value that disables the prefix
_EMAIL, _VERIFIED = "claims.email", "claims.email_verified"
_is_valid_extra_key = re.compile(r"[a-z0-9]([-a-z0-9.]*[a-z0-9])?/[-a-z0-9_.%]+").fullmatch

ExpressionEvaluator = Callable[[Mapping[str, Any]], Any]  # raises InvalidClaimsError


class InvalidClaimsError(Exception):
    """A correctly signed token has claims that fail validation or do not identify a user."""


@dataclass(frozen=True, slots=True)
class ClaimMapping:
    """The source of a user attribute, either a claim with a prefix or a CEL expression."""

    claim: str = ""
    prefix: str = ""
    evaluate: ExpressionEvaluator | None = None


@dataclass(frozen=True, slots=True)
class ValidationRule:
    """A CEL expression that must be true, with the error message for when it is not."""

    evaluate: ExpressionEvaluator
    message: str


@dataclass(frozen=True, slots=True)
class Issuer:
    url: str
    audiences: tuple[str, ...]
    username: ClaimMapping
    groups: ClaimMapping = ClaimMapping()
    uid: ClaimMapping = ClaimMapping()
    extra: tuple[tuple[str, ExpressionEvaluator], ...] = ()
    required: tuple[tuple[str, str], ...] = ()  # (claim, required value)
    claim_checks: tuple[ValidationRule, ...] = ()
    user_checks: tuple[ValidationRule, ...] = ()
    discovery_url: str = ""
    algorithms: tuple[str, ...] = ALGORITHMS
    authority: str = ""  # CA certificates in PEM; if empty, `authority_file` or the system CAs are used
    authority_file: str = ""

    def identity_from_claims(self, claims: Mapping[str, Any]) -> Identity:
        """Map a token's claims to an identity. Raises InvalidClaimsError if they fail validation."""
        for name, value in self.required:
            if claims.get(name) != value:
                raise InvalidClaimsError(f"the claim {name} is not {value!r}")
        for check in self.claim_checks:
            if check.evaluate({"claims": claims}) is not True:
                raise InvalidClaimsError(check.message)
        found = authenticated_identity(
            self._map_username(claims), self._map_groups(claims), self._map_uid(claims), self._map_extra_values(claims)
        )
        if self.user_checks:
            user = {
                "username": found.user, "groups": list(found.groups), "uid": found.uid,
                "extra": {key: list(values) for key, values in found.extra.items()},
            }  # fmt: skip
            for check in self.user_checks:
                if check.evaluate({"user": user}) is not True:
                    raise InvalidClaimsError(check.message)
        return found

    def _map_username(self, claims: Mapping[str, Any]) -> str:
        mapped = self.username
        user = mapped.evaluate({"claims": claims}) if mapped.evaluate else claims.get(mapped.claim)
        if not isinstance(user, str) or not user:
            raise InvalidClaimsError(
                "the username is missing" if mapped.evaluate else f"the claim {mapped.claim} is missing"
            )
        if mapped.claim == "email" and not claims.get("email_verified", True):
            raise InvalidClaimsError("the email address was not verified")
        return mapped.prefix + user

    def _map_groups(self, claims: Mapping[str, Any]) -> list[str]:
        mapped = self.groups
        if mapped.evaluate:
            return _as_string_list(mapped.evaluate({"claims": claims}), "the groups")
        if not mapped.claim:
            return []
        return [
            mapped.prefix + group for group in _as_string_list(claims.get(mapped.claim), f"the claim {mapped.claim}")
        ]

    def _map_uid(self, claims: Mapping[str, Any]) -> str:
        mapped = self.uid
        if not mapped.claim and mapped.evaluate is None:
            return ""
        uid = mapped.evaluate({"claims": claims}) if mapped.evaluate else claims.get(mapped.claim)
        if not isinstance(uid, str):
            raise InvalidClaimsError("the uid is not a string")
        return uid

    def _map_extra_values(self, claims: Mapping[str, Any]) -> dict[str, list[str]]:
        found = {key: _as_string_list(evaluate({"claims": claims}), f"extra {key}") for key, evaluate in self.extra}
        return {key: values for key, values in found.items() if values}


def _as_string_list(value: Any, what: str) -> list[str]:
    """Convert a token claim that is a string or a list of strings to a list. None and "" give an empty list."""
    if value is None or value == "":
        return []
    values = [value] if isinstance(value, str) else value
    if not isinstance(values, list) or not all(isinstance(one, str) for one in values):
        raise InvalidClaimsError(f"{what} is not a list of strings")
    return values


def issuer_from_oidc(config: OidcConfig) -> Issuer:
    """Return the issuer that `apiserver.oidc` configures."""
    return Issuer(
        url=config.issuer_url,
        audiences=(config.client_id,),
        username=ClaimMapping(config.username_claim, _username_prefix(config)),
        groups=ClaimMapping(config.groups_claim, config.groups_prefix),
        required=tuple(config.required_claims.items()),
        algorithms=tuple(config.signing_algs),
        authority_file=config.ca_file,
    )


def _username_prefix(config: OidcConfig) -> str:
    """Return the prefix for OIDC user names. The default is the issuer URL, or none if the user name is an email."""
    if config.username_prefix == NO_PREFIX:
        return ""
    if config.username_prefix or config.username_claim == "email":
        return config.username_prefix
    return f"{config.issuer_url}#"


@dataclass(frozen=True, slots=True)
class AuthenticationSettings:
    """A compiled AuthenticationConfiguration.

    `anonymous_paths` lists the paths that accept anonymous requests. None means all, subject to authorization.
    """

    issuers: tuple[Issuer, ...] = ()
    anonymous_paths: frozenset[str] | None = PUBLIC_PATHS


def load_authentication(config: ApiServerConfig, data_dir: Path) -> AuthenticationSettings:
    """Return the authentication settings of a cluster config. Raises InvalidConfigurationError if they are invalid."""
    if config.authentication is None:
        return AuthenticationSettings(() if config.oidc is None else (issuer_from_oidc(config.oidc),))
    if config.oidc is not None:
        raise InvalidConfigurationError("the keys apiserver.oidc and apiserver.authentication are mutually exclusive")
    return load_configuration(config.authentication, data_dir, "authentication", compile_authentication)


def compile_authentication(source: Any, name: str) -> AuthenticationSettings:
    """Compile an AuthenticationConfiguration. Raises InvalidConfigurationError, with `name` as the source."""
    found = check_kind(source, name, KIND, API_VERSIONS, ("jwt", "anonymous"))
    sources = found.get("jwt") or []
    if not isinstance(sources, list) or len(sources) > MAX_ISSUERS:
        raise InvalidConfigurationError(f"{name}: jwt: expected a list of at most {MAX_ISSUERS} issuers")
    issuers = tuple(_compile_issuer(one, f"{name}: jwt[{i}]") for i, one in enumerate(sources))
    for what in ("url", "discovery_url"):
        given = [getattr(one, what) for one in issuers if getattr(one, what)]
        if len(set(given)) != len(given):
            raise InvalidConfigurationError(f"{name}: jwt: two issuers have the same {what}")
    return AuthenticationSettings(issuers, _parse_anonymous_paths(found.get("anonymous"), name))


def _parse_anonymous_paths(source: Any, name: str) -> frozenset[str] | None:
    if source is None:
        return PUBLIC_PATHS
    found = expect_fields(source, f"{name}: anonymous", ("enabled", "conditions"))
    conditions = found.get("conditions") or []
    if not expect_bool(found.get("enabled"), f"{name}: anonymous.enabled"):
        if conditions:
            raise InvalidConfigurationError(
                f"{name}: anonymous.conditions: must not be set unless anonymous.enabled is true"
            )
        return frozenset()
    if not conditions:
        return None
    paths = [expect_fields(one, f"{name}: anonymous.conditions[{i}]", ("path",)) for i, one in enumerate(conditions)]
    if not all(isinstance(one.get("path"), str) and one["path"].startswith("/") for one in paths):
        raise InvalidConfigurationError(f"{name}: anonymous.conditions: each path must begin with /")
    return frozenset(one["path"] for one in paths)


def _compile_issuer(source: Any, at: str) -> Issuer:
    known = ("issuer", "claimValidationRules", "claimMappings", "userValidationRules")
    found = expect_fields(source, at, known)
    issuer = expect_fields(
        found.get("issuer"),
        f"{at}.issuer",
        ("url", "discoveryURL", "certificateAuthority", "audiences", "audienceMatchPolicy", "egressSelectorType"),
    )
    url, discovery = _validate_https_url(issuer.get("url"), f"{at}.issuer.url"), issuer.get("discoveryURL") or ""
    if discovery and _validate_https_url(discovery, f"{at}.issuer.discoveryURL") == url:
        raise InvalidConfigurationError(f"{at}.issuer.discoveryURL: must be different from url")
    audiences = issuer.get("audiences")
    if not isinstance(audiences, list) or not audiences or not all(isinstance(one, str) and one for one in audiences):
        raise InvalidConfigurationError(f"{at}.issuer.audiences: at least one is required")
    policy = issuer.get("audienceMatchPolicy") or ""
    if (len(audiences) > 1 and policy != "MatchAny") or policy not in ("", "MatchAny"):
        raise InvalidConfigurationError(f"{at}.issuer.audienceMatchPolicy: must be MatchAny for several audiences")
    if issuer.get("egressSelectorType"):
        raise InvalidConfigurationError(f"{at}.issuer.egressSelectorType: egress selectors are not supported")
    rules = [expect_fields(one, f"{at}.claimValidationRules[{i}]", ("claim", "requiredValue", "expression", "message"))
             for i, one in enumerate(found.get("claimValidationRules") or ())]  # fmt: skip
    result = _compile_claim_mappings(found.get("claimMappings"), f"{at}.claimMappings", rules)
    return Issuer(
        url=url,
        audiences=tuple(audiences),
        discovery_url=discovery,
        authority=issuer.get("certificateAuthority") or "",
        required=tuple(_parse_required_claim(one, at) for one in rules if one.get("claim")),
        claim_checks=tuple(
            _compile_validation_rule(one, f"{at}.claimValidationRules", "claims")
            for one in rules
            if not one.get("claim")
        ),
        user_checks=tuple(
            _compile_validation_rule(
                expect_fields(one, f"{at}.userValidationRules", ("expression", "message")), at, "user"
            )
            for one in found.get("userValidationRules") or ()
        ),
        **result,
    )


def _validate_https_url(value: Any, at: str) -> str:
    parts = urlsplit(value) if isinstance(value, str) else None
    if parts is None or parts.scheme != "https" or not parts.netloc:
        raise InvalidConfigurationError(f"{at}: expected an https URL")
    if parts.username or parts.query or parts.fragment:
        raise InvalidConfigurationError(f"{at}: must not contain a username, a query or a fragment")
    return str(value)


def _parse_required_claim(rule: Mapping[str, Any], at: str) -> tuple[str, str]:
    if rule.get("expression") or rule.get("message"):
        raise InvalidConfigurationError(f"{at}.claimValidationRules: claim and expression are mutually exclusive")
    return rule["claim"], rule.get("requiredValue") or ""


def _compile_validation_rule(rule: Mapping[str, Any], at: str, variable: str) -> ValidationRule:
    if rule.get("requiredValue"):
        raise InvalidConfigurationError(f"{at}: requiredValue needs a claim")
    expression = rule.get("expression") or ""
    return ValidationRule(
        _compile_expression(expression, at, variable, True), rule.get("message") or f"failed rule: {expression}"
    )


def _compile_claim_mappings(source: Any, at: str, rules: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    found = expect_fields(source, at, ("username", "groups", "uid", "extra"))
    username, text = _compile_claim_mapping(found.get("username"), f"{at}.username", True)
    if not username.claim and username.evaluate is None:
        raise InvalidConfigurationError(f"{at}.username: claim or expression is required")
    extra, expressions = _compile_extra_mappings(found.get("extra") or (), f"{at}.extra")
    read = [one.replace(".?", ".") for one in (text, *expressions, *(rule.get("expression") or "" for rule in rules))]
    if _EMAIL in read[0].replace(_VERIFIED, "") and not any(_VERIFIED in one for one in read):
        raise InvalidConfigurationError(
            f"{at}.username.expression: claims.email_verified must be used in claimMappings.username.expression or "
            "claimMappings.extra[*].valueExpression or claimValidationRules[*].expression when claims.email is used in "
            "claimMappings.username.expression"
        )
    return {
        "username": username,
        "groups": _compile_claim_mapping(found.get("groups"), f"{at}.groups", True)[0],
        "uid": _compile_claim_mapping(found.get("uid"), f"{at}.uid", False)[0],
        "extra": extra,
    }


def _compile_claim_mapping(source: Any, at: str, has_prefix: bool) -> tuple[ClaimMapping, str]:
    """Compile one entry of a JWT issuer's claimMappings. Return the mapping and its CEL expression, if it has one."""
    if not source:
        return ClaimMapping(), ""
    found = expect_fields(source, at, ("claim", "expression", *(("prefix",) if has_prefix else ())))
    claim, expression = found.get("claim") or "", found.get("expression") or ""
    if claim and expression:
        raise InvalidConfigurationError(f"{at}: claim and expression are mutually exclusive")
    if expression:
        if found.get("prefix") is not None:
            raise InvalidConfigurationError(f"{at}.prefix: must not be given with an expression")
        return ClaimMapping(evaluate=_compile_expression(expression, at, "claims", False)), expression
    if has_prefix and claim and found.get("prefix") is None:
        raise InvalidConfigurationError(f"{at}.prefix: is required with a claim; it may be empty")
    return ClaimMapping(claim, found.get("prefix") or ""), ""


def _compile_extra_mappings(sources: Any, at: str) -> tuple[tuple[tuple[str, ExpressionEvaluator], ...], list[str]]:
    result: dict[str, ExpressionEvaluator] = {}
    expressions: list[str] = []
    for i, one in enumerate(sources):
        found = expect_fields(one, f"{at}[{i}]", ("key", "valueExpression"))
        key, expression = found.get("key") or "", found.get("valueExpression") or ""
        if not _is_valid_extra_key(key) or key in result:
            raise InvalidConfigurationError(f"{at}[{i}].key: must be a unique, lowercase key of the form DOMAIN/NAME")
        domain = key.partition("/")[0]
        if domain in ("k8s.io", "kubernetes.io") or domain.endswith((".k8s.io", ".kubernetes.io")):
            raise InvalidConfigurationError(f"{at}[{i}].key: k8s.io, kubernetes.io and their subdomains are reserved")
        result[key] = _compile_expression(expression, f"{at}[{i}].valueExpression", "claims", False)
        expressions.append(expression)
    return tuple(result.items()), expressions


def _compile_expression(expression: str, at: str, variable: str, is_condition: bool) -> ExpressionEvaluator:
    """Compile a CEL expression over one variable to a function. Raises InvalidConfigurationError if it is invalid."""
    from kubus.cel.environment import dynamic_environment  # imported lazily, because it loads CEL
    from kubus.cel.errors import CelError, CompileError

    if not expression.strip():
        raise InvalidConfigurationError(f"{at}: an expression is required")
    try:
        program = dynamic_environment(variable).compile(expression)
    except CompileError as error:
        raise InvalidConfigurationError(f"{at}: compilation failed: {error}") from error
    if is_condition and program.result_type() not in ("BOOL", "DYN"):
        raise InvalidConfigurationError(f"{at}: must evaluate to bool")

    def evaluate_expression(variables: Mapping[str, Any]) -> Any:
        try:
            return program.evaluate(variables)
        except CelError as error:
            raise InvalidClaimsError(f"expression {expression!r} resulted in error: {error}") from error

    return evaluate_expression
