"""Signing keys of a fake OIDC provider."""

import functools

from cryptography.hazmat.primitives.asymmetric import rsa


@functools.cache
def provider_key(name: str) -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(public_exponent=65537, key_size=2048)
