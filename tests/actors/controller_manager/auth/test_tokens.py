"""Tests for ServiceAccount token Secrets and the cleanup of bootstrap tokens."""

import base64

import pytest

from kubus.actors.controller_manager.auth.tokens import bootstrap, service_account
from kubus.actors.controller_manager.auth.tokens.service_account import (
    ACCOUNT_NAME_ANNOTATION,
    ACCOUNT_UID_ANNOTATION,
    reconcile,
)
from kubus.actors.controller_manager.control_loop.actions import ConfirmAbsent, Delete, RequeueAfter, Update
from kubus.api.meta import rfc3339

NOW = 1_800_000_000.0
ACCOUNT = {"metadata": {"name": "robot", "namespace": "default", "uid": "u1"}}


def secret(data: dict | None = None, **annotations: str) -> dict:
    metadata = {"name": "t", "namespace": "default", "uid": "s1", "annotations": annotations}
    return {"metadata": metadata, "type": service_account.SECRET_TYPE} | ({"data": data} if data else {})


def sign(claims: dict) -> str:
    return f"signed for {claims['sub']}"


def test_token_secret_is_populated_once():
    (write,) = reconcile(secret(**{ACCOUNT_NAME_ANNOTATION: "robot"}), ACCOUNT, b"CA", sign)
    assert isinstance(write, Update)
    data = {key: base64.b64decode(value).decode() for key, value in write.obj["data"].items()}
    token = "signed for system:serviceaccount:default:robot"
    assert data == {"ca.crt": "CA", "namespace": "default", "token": token}
    assert write.obj["metadata"]["annotations"][ACCOUNT_UID_ANNOTATION] == "u1"
    assert reconcile(write.obj, ACCOUNT, b"CA", sign) == []
    (renewed,) = reconcile(write.obj, ACCOUNT, b"other CA", sign)
    assert renewed.obj["data"]["token"] == write.obj["data"]["token"]


def test_token_secret_is_deleted_with_its_service_account():
    for given, account in (
        (secret(**{ACCOUNT_NAME_ANNOTATION: "robot"}), None),
        (secret(**{ACCOUNT_NAME_ANNOTATION: "robot", ACCOUNT_UID_ANNOTATION: "u0"}), ACCOUNT),
    ):
        confirm, delete = reconcile(given, account, b"CA", sign)
        assert isinstance(confirm, ConfirmAbsent) and confirm.name == "robot"
        assert isinstance(delete, Delete) and delete.uid == "s1"
    assert reconcile(secret(), None, b"CA", sign) == []


@pytest.mark.parametrize(
    ("expiration", "action"),
    [(None, None), ("soon", None), (rfc3339(NOW - 1), Delete), (rfc3339(NOW + 60), RequeueAfter)],
)
def test_expired_bootstrap_tokens_are_deleted(expiration, action):
    data = {} if expiration is None else {"expiration": base64.b64encode(expiration.encode()).decode()}
    actions = bootstrap.reconcile(secret(data), NOW)
    assert [type(one) for one in actions] == ([] if action is None else [action])
