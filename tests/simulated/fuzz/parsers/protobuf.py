"""A request body in Kubernetes' Protobuf encoding."""

from pathlib import Path

import yaml

from kubus.actors.apiserver.serializer.protobuf import encode, wire
from kubus.api.errors import ApiError

DOCUMENTS = Path(__file__).parents[3] / "actors/apiserver/resources/documents.yaml"


def seeds() -> list[bytes]:
    objects = yaml.load_all(DOCUMENTS.read_text(), yaml.CSafeLoader)
    return [encode.encode(each) for each in objects if encode.is_supported_kind(each["apiVersion"], each["kind"])]


def run(data: bytes) -> bool:
    try:
        wire.to_json(data)
    except ApiError as error:
        assert error.code in (400, 415)
        return False
    return True
