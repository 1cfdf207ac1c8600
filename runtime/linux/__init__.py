"""The system calls that only Linux has. No other package makes them directly.

Every module imports on every system. Elsewhere than on Linux, a function uses the substitute that it documents, or
raises OSError with ENOSYS. Simulated clusters, envtest and the pytest plugin need only functions with substitutes.
"""

import errno


def unavailable(call: str) -> OSError:
    """Return the error for a call that this system lacks."""
    return OSError(errno.ENOSYS, f"{call} is available only on Linux")
