"""Tests that certificates are accepted and rejected as by Go clients, with the same messages."""

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID

from kubus.actors.apiserver.http.client.certificates import (
    CertificateVerificationError,
    InvalidCaBundleError,
    parse_ca_bundle,
    verify_chain,
)
from tests.actors.apiserver.http.client.issued import NOW, Issued, issue, issue_version_1

HOST = "hook.default.svc"
CA = issue("admission", ca=True)
SERVER = issue("hook", CA)
SERVES = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
CLIENT = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])


def usage(**wanted: bool) -> x509.KeyUsage:
    names = (
        "digital_signature", "content_commitment", "key_encipherment", "data_encipherment", "key_agreement",
        "key_cert_sign", "crl_sign", "encipher_only", "decipher_only",
    )  # fmt: skip
    return x509.KeyUsage(**{name: wanted.get(name, False) for name in names})


def judge(roots: list[Issued], shown: list[Issued], host: str = HOST) -> str:
    """Return why a server is refused; nothing when it is believed."""
    try:
        verify_chain([one.der for one in shown], parse_ca_bundle(b"\n".join(one.pem for one in roots)), host, NOW)
    except CertificateVerificationError as error:
        return str(error).removeprefix("tls: failed to verify certificate: x509: ")
    return ""


def middle() -> list[Issued]:
    between = issue("between", CA, ca=True)
    return [issue("hook", between), between]


SAME = issue("one name", ca=True)
OWN = issue("itself")


@pytest.mark.parametrize(
    ("roots", "shown", "host"),
    [
        pytest.param([CA], [SERVER], HOST, id="no key identifiers, no key usage"),
        pytest.param([CA], [SERVER], "127.0.0.1", id="by address"),
        pytest.param([CA], [SERVER], "HOOK.default.svc.", id="whatever the case, with a last dot"),
        pytest.param([SAME], [issue("one name", SAME)], HOST, id="the authority and the server have one name"),
        pytest.param([OWN], [OWN], HOST, id="the bundle is the server's own certificate"),
        pytest.param([SERVER], [SERVER], HOST, id="the same, though somebody else signed it"),
        pytest.param([SAME, OWN, CA], [SERVER], HOST, id="one of several in a bundle"),
        pytest.param([issue("admission", ca=True), CA], [SERVER], HOST, id="two authorities of one name"),
        pytest.param([CA], middle(), HOST, id="with one between"),
        pytest.param([CA], [issue("hook", CA, names=("*.default.svc",))], HOST, id="for any of a domain"),
        pytest.param([CA], [issue("hook", CA, key=ed25519.Ed25519PrivateKey.generate())], HOST, id="Ed25519"),
        pytest.param([CA], [issue("hook", CA, key=rsa.generate_private_key(65537, 2048))], HOST, id="RSA"),
        pytest.param([CA], [issue("hook", CA, key=ec.generate_private_key(ec.SECP384R1()))], HOST, id="P-384"),
        pytest.param([CA], [issue("hook", CA, SERVES)], HOST, id="EKU"),
        pytest.param([CA], [issue("hook", CA, usage(key_encipherment=True))], HOST, id="any key usage of the server's"),
    ],
)  # fmt: skip
def test_a_valid_certificate_is_trusted(roots, shown, host):
    assert judge(roots, shown, host) == ""


MUTE = issue("mute", None, usage(digital_signature=True), ca=True)
NO_CA = issue("no ca", ca=False)


@pytest.mark.parametrize(
    ("roots", "shown", "host", "expected"),
    [
        ([SAME], [SERVER], HOST, "certificate signed by unknown authority"),
        ([issue("admission", ca=True)], [SERVER], HOST, "certificate signed by unknown authority"),
        ([CA], [OWN], HOST, "certificate signed by unknown authority"),
        ([NO_CA], [issue("hook", NO_CA)], HOST, "certificate signed by unknown authority"),
        ([CA], middle()[:1], HOST, "certificate signed by unknown authority"),
        ([CA], [SERVER], "other.default.svc", f"certificate is valid for {HOST}, not other.default.svc"),
        ([CA], [SERVER], "10.0.0.1", "certificate is valid for 127.0.0.1, not 10.0.0.1"),
        (
            [CA], [issue("hook", CA, names=(HOST,))], "10.0.0.1",
            "cannot validate certificate for 10.0.0.1 because it doesn't contain any IP SANs",
        ),
        ([CA], [issue(HOST, CA, names=())], HOST, "certificate relies on legacy Common Name field, use SANs instead"),
        ([CA], [issue("hook", CA, days=(-3, -1))], HOST, "certificate has expired or is not yet valid: current time "),
        ([CA], [issue("hook", CA, days=(1, 3))], HOST, "certificate has expired or is not yet valid: current time "),
        ([CA], [issue("hook", CA, CLIENT)], HOST, "certificate specifies an incompatible key usage"),
        ([MUTE], [issue("hook", MUTE)], HOST, "certificate signed by unknown authority"),
    ],
)  # fmt: skip
def test_an_invalid_certificate_is_refused(roots, shown, host, expected):
    assert judge(roots, shown, host).startswith(expected)


def under(root: Issued, *, intermediates: int = 0) -> tuple[list[Issued], list[Issued]]:
    chain = [root]
    for number in range(intermediates):
        chain.append(issue(f"between {number}", chain[-1], ca=True))
    return [root], [issue("hook", chain[-1]), *chain[1:]]


# cert-manager's self-signed issuer writes this for a Certificate with only dnsNames.
NAMELESS = issue("", None, usage(digital_signature=True, key_encipherment=True), ca=False)
NAMELESS_CA = issue("", ca=True)
WILDCARD = issue("", names=("*.Default.svc",))
ONE_LEVEL_CA = issue("", None, x509.BasicConstraints(True, 1), names=())
UNKNOWN_EXTENSION = x509.UnrecognizedExtension(x509.ObjectIdentifier("1.2.3"), b"\5\0")
PRIVATE_CHAINS = {
    "self-signed": ([NAMELESS], [NAMELESS], HOST, True),
    "address": ([NAMELESS], [NAMELESS], "127.0.0.1", True),
    "wildcard": ([WILDCARD], [WILDCARD], HOST, True),
    "CA": (*under(NAMELESS_CA, intermediates=2), HOST, True),
    "Ed25519 CA": (*under(issue("ca", ca=True, key=ed25519.Ed25519PrivateKey.generate())), HOST, True),
    "path length": (*under(ONE_LEVEL_CA, intermediates=1), HOST, True),
    "path too long": (*under(ONE_LEVEL_CA, intermediates=2), HOST, False),
    "other host": ([NAMELESS], [NAMELESS], "other.default.svc", False),
    "other address": ([NAMELESS], [NAMELESS], "127.0.0.2", False),
    "two labels": ([WILDCARD], [WILDCARD], f"a.{HOST}", False),
    "other key": ([NAMELESS, NAMELESS_CA], [issue("")], HOST, False),
    "root from the server": ([CA], [issue("hook", NAMELESS_CA), NAMELESS_CA], HOST, False),
    "cycle": ([CA], [issue("", NAMELESS_CA), NAMELESS_CA, issue("", ca=True, key=NAMELESS_CA.key)], HOST, False),
    "not a CA": (*under(issue("", ca=False)), HOST, False),
    "CA may not sign": (*under(issue("", None, usage(digital_signature=True), ca=True)), HOST, False),
    "CA for clients": (*under(issue("", None, CLIENT, ca=True)), HOST, False),
    "CA for other names": (
        *under(issue("ca", None, x509.NameConstraints([x509.DNSName("a.test")], None), ca=True)),
        HOST,
        False,
    ),
    "expired CA": (*under(issue("", ca=True, days=(-3, -1))), HOST, False),
    "expired": ([NAMELESS_CA], [issue("", NAMELESS_CA, days=(-3, -1))], HOST, False),
    "critical extension": ([NAMELESS_CA], [issue("", NAMELESS_CA, UNKNOWN_EXTENSION)], HOST, False),
}


@pytest.mark.parametrize(("roots", "shown", "host", "is_trusted"), PRIVATE_CHAINS.values(), ids=list(PRIVATE_CHAINS))
def test_chains_outside_the_web_pki_follow_the_rules_of_go(roots, shown, host, is_trusted):
    assert (judge(roots, shown, host) == "") is is_trusted


def test_version_1_ca_certificate_is_accepted():
    """Many a script has made one without extensions by `openssl x509 -req -signkey`."""
    old = issue_version_1("old")
    assert old.certificate.version is x509.Version.v1
    assert judge([old], [issue("hook", old)]) == ""
    assert judge([old], [SERVER]) == "certificate signed by unknown authority"


def test_ca_bundle_may_contain_other_pem_blocks():
    text = b"# ours\n" + CA.pem + b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\nbye"
    assert parse_ca_bundle(text) == [CA.certificate]
    with pytest.raises(InvalidCaBundleError, match="unable to parse bytes as PEM block"):
        parse_ca_bundle(b"hello")
