"""Sign and verify ServiceAccount tokens. One key signs, and several keys can verify.

After a rotation, the earlier public keys stay in the file, so issued tokens remain valid until they expire. A token's
`kid` header is a hash of the public key.
"""

import hashlib
import re
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey, EllipticCurvePublicKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey, RSAPublicKey
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    load_pem_private_key,
    load_pem_public_key,
)

ALGORITHM = "ES256"  # of the keys that Kubus generates
_ALGORITHMS_BY_CURVE = {"secp256r1": ALGORITHM, "secp384r1": "ES384", "secp521r1": "ES512"}
_UNSUPPORTED_KEY = "the keys of service account tokens must be RSA keys, or EC keys on P-256, P-384 or P-521"
_PEM_BLOCK_PATTERN = re.compile(rb"-----BEGIN PUBLIC KEY-----[^-]+-----END PUBLIC KEY-----\n?")


class TokenKeys:
    def __init__(self, private: bytes, public: bytes) -> None:
        """Load the contents of the PEM key files. Raises ValueError if a key is invalid or of an unsupported type."""
        signing = load_pem_private_key(private, password=None)
        if not isinstance(signing, EllipticCurvePrivateKey | RSAPrivateKey):
            raise ValueError(_UNSUPPORTED_KEY)
        self.signing = signing
        self.verifying = {key_id_of(block): _load_public_key(block) for block in split_pem_blocks(public)}
        self.key_id = key_id_of(public_key_pem(signing))
        if self.key_id not in self.verifying:
            raise ValueError("the token signing key is missing from the file of public verification keys")

    def sign(self, claims: dict[str, Any]) -> str:
        import jwt  # slow to import, and key generation at startup does not need it

        algorithm = algorithm_of(self.verifying[self.key_id])
        return jwt.encode(claims, as_jwt_key(self.signing, algorithm), algorithm, headers={"kid": self.key_id})

    def claims_of(self, token: str, **options: Any) -> dict[str, Any]:
        """Verify a token and return its JWT claims. Raises jwt.PyJWTError if the token is invalid."""
        import jwt

        key = self.verifying.get(jwt.get_unverified_header(token).get("kid", ""))
        if key is None:
            raise jwt.InvalidSignatureError("the token was not signed by any of the cluster's keys")
        algorithm = algorithm_of(key)
        return jwt.decode(token, as_jwt_key(key, algorithm), algorithms=[algorithm], **options)


def as_jwt_key(key: Any, algorithm: str) -> Any:
    """Wrap a key of `cryptography` for PyJWT. Its version 3 will refuse bare keys, and 2.15 has no wrapper."""
    import jwt

    return jwt.Key.load(key, algorithm) if hasattr(jwt, "Key") else key


def algorithm_of(public_key: object) -> str:
    """Return the JWS algorithm that Kubernetes uses with a key. Raises ValueError if it has none."""
    if isinstance(public_key, RSAPublicKey):
        return "RS256"
    if isinstance(public_key, EllipticCurvePublicKey) and public_key.curve.name in _ALGORITHMS_BY_CURVE:
        return _ALGORITHMS_BY_CURVE[public_key.curve.name]
    raise ValueError(_UNSUPPORTED_KEY)


def split_pem_blocks(public: bytes) -> list[bytes]:
    """Return the public keys of a file, each in PEM."""
    return _PEM_BLOCK_PATTERN.findall(public)


def key_id_of(block: bytes) -> str:
    return hashlib.sha256(block).hexdigest()[:32]


def public_key_pem(key: EllipticCurvePrivateKey | RSAPrivateKey) -> bytes:
    return key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)


def _load_public_key(block: bytes) -> EllipticCurvePublicKey | RSAPublicKey:
    key = load_pem_public_key(block)
    algorithm_of(key)  # rejects every other type
    assert isinstance(key, EllipticCurvePublicKey | RSAPublicKey)
    return key
