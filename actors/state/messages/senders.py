"""The roles that may call the state actor's read, write and membership methods."""

READER_ROLES = frozenset({"apiserver", "cli", "state"})
WRITER_ROLES = frozenset({"apiserver", "state"})
OPERATOR_ROLES = frozenset({"cli", "state", "apiserver"})
