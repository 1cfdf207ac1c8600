"""Decodes request bodies (`decode`) and encodes responses (`representation`, `encodings`) in JSON, YAML or Protobuf.

`lists` builds list responses from the encodings in `cache`. The watch cache encodes watch events as JSON, once for all
watchers. `raw_json` encodes the fields that Go clients compare byte for byte.
"""
