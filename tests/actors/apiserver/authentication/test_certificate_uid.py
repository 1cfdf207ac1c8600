"""The UID in the subject of a client certificate."""

from kubus.actors.apiserver.authentication.x509 import UID_ATTRIBUTE, identity_from_certificate
from kubus.api import features


def identity(*uids: str):
    return identity_from_certificate({"subject": [[("commonName", "ann")], [(UID_ATTRIBUTE, uid) for uid in uids]]})


def test_certificate_may_have_one_uid():
    assert (identity().uid, identity("7").uid, identity(""), identity("7", "8")) == ("", "7", None, None)
    with features.using(features.FeatureSet.of("1.32")):
        assert identity("7").uid == ""
