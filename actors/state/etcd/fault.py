"""Conversion of the state actor's errors to etcd's gRPC status codes and messages."""

from grpc import StatusCode

from kubus.actors.state import messages as m
from kubus.api.etcd import faults
from kubus.bus.errors import BusError, DeadlineExceeded, Overloaded, RemoteError, Unavailable


class EtcdError(Exception):
    """An error that is returned to the etcd client as a gRPC status."""

    def __init__(self, fault: faults.Fault):
        super().__init__(fault[1])
        self.code, self.text = fault


def to_etcd_error(error: BusError) -> EtcdError:
    """Convert a bus error to the equivalent etcd error."""
    match error:
        case RemoteError(kind=kind) if kind in faults.BY_KIND:
            return EtcdError(faults.BY_KIND[kind])
        case RemoteError(kind=m.INVALID):
            return EtcdError((StatusCode.INVALID_ARGUMENT, f"etcdserver: {error.message}"))
        case RemoteError():
            return EtcdError((StatusCode.FAILED_PRECONDITION, f"etcdserver: {error.message}"))
        case Overloaded():
            return EtcdError(faults.TOO_MANY_REQUESTS)
        case DeadlineExceeded():
            return EtcdError(faults.TIMED_OUT)
        case Unavailable():
            return EtcdError(faults.LEADER_CHANGED)
    return EtcdError((StatusCode.UNKNOWN, f"etcdserver: {error.message}"))
