"""The exception for failed image builds."""


class BuildError(ValueError):
    """An image cannot be built. The message explains the reason to the user."""
