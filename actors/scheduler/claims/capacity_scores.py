"""Scores nodes by the share of their storage that a Pod's unbound claims leave free (KEP-4049)."""

from collections.abc import Iterable
from typing import NamedTuple

import numpy as np

from kubus.actors.scheduler.scores.normalize import MAX_SCORE


class StorageOffer(NamedTuple):
    """A claim's request and the capacity for it, in bytes by node. Both are 0 where the offer does not apply."""

    storage_class: str
    requested: np.ndarray
    capacity: np.ndarray


def capacity_scores(existing: Iterable[StorageOffer], provisioned: Iterable[StorageOffer], size: int) -> np.ndarray:
    """Return 0 to 100 for each node. Provisioning counts only on nodes where no claim has an existing volume."""
    scores, classes = _average_by_class(existing, np.add, size)
    # The claims of one class are provisioned from the same capacity.
    return np.where(classes > 0, scores, _average_by_class(provisioned, np.maximum, size)[0])


def _average_by_class(offers: Iterable[StorageOffer], combine: np.ufunc, size: int) -> tuple[np.ndarray, np.ndarray]:
    totals: dict[str, tuple[np.ndarray, np.ndarray]] = {}
    for offer in offers:
        requested, capacity = totals.get(offer.storage_class, (np.zeros(size), np.zeros(size)))
        totals[offer.storage_class] = requested + offer.requested, combine(capacity, offer.capacity)
    scores, classes = np.zeros(size), np.zeros(size)
    for requested, capacity in totals.values():
        scores += (capacity > 0) * np.maximum(MAX_SCORE - requested * MAX_SCORE // np.maximum(capacity, 1), 0)
        classes += capacity > 0
    return np.rint(scores / np.maximum(classes, 1)), classes
