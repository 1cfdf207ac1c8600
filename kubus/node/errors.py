"""The expected errors of a runtime driver. Any other exception is a bug in the driver and crashes the kubelet."""


class ContainerRuntimeError(Exception):
    """The base class of runtime driver errors. The message is suitable for an Event or a Pod status."""


class RuntimeUnreachableError(ContainerRuntimeError):
    """An error for a runtime that is down, still starting, or not responding within the call's deadline."""


class NotInRuntimeError(ContainerRuntimeError):
    """An error for a sandbox, container or image that does not exist in the runtime."""


class RuntimeRejectedError(ContainerRuntimeError):
    """An error response from the runtime, such as for a bad mount, a missing executable or a failed CNI plugin."""


class ImagePullError(ContainerRuntimeError):
    """A failed image pull, because the image is missing, access is denied or the registry is unreachable."""


class ExecTimeoutError(ContainerRuntimeError):
    """An error for a command in a container that timed out and was killed."""
