"""The released names of `actors.api.cel.evaluation.methods`, which prepared CEL source text for compilation."""

MAX_REWRITTEN = 64
Token = tuple[str, str]


def rewritten(expression: str) -> str:
    """Return the text to compile. The compiler accepts every call as it is written."""
    return expression
