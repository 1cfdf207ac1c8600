"""The exception for a broken invariant."""


class Violation(Exception):
    """An invariant does not hold. `invariant` is a stable name, and `detail` names the objects and the evidence."""

    def __init__(self, invariant: str, detail: str):
        super().__init__(invariant, detail)
        self.invariant = invariant
        self.detail = detail

    def __str__(self) -> str:
        return f"{self.invariant}: {self.detail}"
