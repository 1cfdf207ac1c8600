"""Any method on any path with any parameters and headers."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.simulated.fuzz.requests_of import ACCEPTS, CONTENT_TYPES, METHODS, targets
from tests.simulated.fuzz.target import Target, examples

pytestmark = pytest.mark.sweep

BODIES = [
    b"",
    b"{}",
    b"null",
    b"[]",
    b"0",
    b'"x"',
    b"{",
    b"\xff\xfe",
    b"k8s\x00",
    b"a: &a [*a]",
    b'{"kind":"DeleteOptions"}',
]


@examples(600)
@given(
    st.sampled_from(METHODS),
    targets(),
    st.sampled_from(BODIES),
    st.sampled_from(CONTENT_TYPES),
    st.sampled_from(ACCEPTS),
)
def test_any_request_is_answered(target: Target, method, path, body, content_type, accept):
    target.send_request(method, path, body, content_type=content_type, accept=accept)


@examples(300)
@given(targets(), st.sampled_from(ACCEPTS))
def test_any_read_is_answered(target: Target, path, accept):
    target.send_request("GET", path, accept=accept)
