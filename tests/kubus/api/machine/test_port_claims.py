"""Which claims of two clusters exclude each other."""

import pytest

from kubus.api.machine.port_claims import Claim
from tests.support import port_claims

A, B = "0000000a", "0000000b"
AT_ONE, AT_ALL = Claim("tcp", 80, "10.0.0.1"), Claim("tcp", 80)

process_of = port_claims.process_of  # a fixture


@pytest.mark.parametrize(
    ("first", "second", "is_refused"),
    [
        (AT_ONE, AT_ONE, True),
        (AT_ONE, AT_ALL, True),
        (AT_ALL, AT_ONE, True),
        (Claim("sctp", 65535, "fd00::1"), Claim("sctp", 65535), True),
        (AT_ONE, Claim("tcp", 80, "10.0.0.2"), False),
        (AT_ALL, Claim("udp", 80), False),
        (AT_ALL, Claim("tcp", 79), False),
        (AT_ALL, Claim("tcp", 81), False),
    ],
)
def test_only_overlapping_claims_of_another_cluster_are_refused(process_of, first, second, is_refused):
    assert not process_of(A).hold("web", [first])
    assert bool(process_of(B).hold("web", [second])) == is_refused


def test_a_claim_lasts_until_its_last_holder_releases_it(process_of):
    proxy, controller, other = process_of(A), process_of(A), process_of(B)
    assert not (proxy.hold("one", [AT_ALL]) | proxy.hold("two", [AT_ALL]) | controller.hold("one", [AT_ONE]))
    proxy.hold("one", [])
    controller.close()
    assert other.hold("web", [AT_ONE]) == {AT_ONE}
    proxy.hold("two", [])
    assert not other.hold("web", [AT_ONE])


def test_a_claim_of_the_same_cluster_hides_no_foreign_one(process_of):
    process_of(A).hold("web", [AT_ONE])
    process_of(B).hold("web", [Claim("tcp", 80, "10.0.0.2")])
    assert process_of(A).hold("all", [AT_ALL]) == {AT_ALL}
