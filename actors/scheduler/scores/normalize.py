"""Scales raw scores to the range 0 to 100 over the feasible nodes."""

import numpy as np

MAX_SCORE = 100


def normalize_by_maximum(raw: np.ndarray, feasible: np.ndarray, reverse: bool) -> np.ndarray:
    """Return raw scores as percentages of the largest one. With `reverse`, the smallest raw score ranks highest."""
    highest = int(raw[feasible].max(initial=0))
    if highest == 0:
        return np.full_like(raw, MAX_SCORE if reverse else 0)
    scaled = raw * MAX_SCORE // highest
    return MAX_SCORE - scaled if reverse else scaled
