"""Opaque CEL types that Kubernetes adds, such as Quantity, IP, URL, Semver and Format.

Each type is a Protobuf message that is defined at run time. A message holds the canonical text of its value, so
equivalent values compare equal. A Quantity keeps its trailing zeros, which `are_equal` ignores.
"""

from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

PACKAGE = "kubernetes"
FILE = "kubernetes/cel.proto"
_STRING, _OPTIONAL = descriptor_pb2.FieldDescriptorProto.TYPE_STRING, descriptor_pb2.FieldDescriptorProto.LABEL_OPTIONAL
TYPE_NAMES = ("Quantity", "IP", "CIDR", "URL", "Semver", "Authorizer", "Format")


def file_descriptor() -> descriptor_pb2.FileDescriptorProto:
    """Return the descriptor of all opaque types. Each is a message with one field for the canonical text."""
    file = descriptor_pb2.FileDescriptorProto(name=FILE, package=PACKAGE, syntax="proto3")
    for name in TYPE_NAMES:
        message = file.message_type.add(name=name)
        message.field.add(name="canonical__", number=1, type=_STRING, label=_OPTIONAL)
    return file


def _message_classes() -> dict[str, Any]:
    pool = descriptor_pool.Default()
    pool.AddSerializedFile(file_descriptor().SerializeToString())
    return {
        name: message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{PACKAGE}.{name}")) for name in TYPE_NAMES
    }


_MESSAGE_CLASSES = _message_classes()


def make(name: str, canonical: str) -> Any:
    """Create a value of a Kubernetes CEL type, such as Quantity or IP, from its canonical text."""
    return _MESSAGE_CLASSES[name](canonical__=canonical)


def text_of(value: Any) -> str:
    """Return the canonical text of a value of a Kubernetes CEL type, such as Quantity or IP."""
    return value.canonical__
