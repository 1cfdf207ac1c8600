"""The ImageLocality score, which prefers nodes that already have the Pod's images.

An image's size is weighted by the fraction of nodes that have it, so the first node to pull an image does not attract
every Pod. The score is 0 below 23 MB and reaches its maximum at 1000 MB per container or image volume.
"""

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays, Rows
from kubus.actors.scheduler.pod_info.requirements import PodRequirements
from kubus.actors.scheduler.scores.normalize import MAX_SCORE
from kubus.api import features

NAME = "ImageLocality"
MEGABYTE = 1024 * 1024
MIN_IMAGE_BYTES = 23 * MEGABYTE
MAX_IMAGE_BYTES_PER_CONTAINER = 1000 * MEGABYTE


def score(arrays: NodeArrays, requirements: PodRequirements, rows: Rows) -> np.ndarray:
    images = requirements.images
    if requirements.volume_images and features.enabled("ImageVolumeLocality"):
        images += requirements.volume_images
    present = [arrays.images[image] for image in images if image in arrays.images]
    if not present:
        return np.zeros_like(arrays.valid[rows], dtype=np.int64)
    counted = images if features.enabled("ImageVolumeLocalityLimit") else requirements.images
    most = MAX_IMAGE_BYTES_PER_CONTAINER * len(counted)
    image_bytes = np.zeros(arrays.capacity, dtype=np.int64)
    for sizes in present:
        spread = len(sizes) / len(arrays)
        on_nodes = np.fromiter(sizes.values(), np.float64, len(sizes)) * spread
        image_bytes[np.fromiter(sizes, np.intp, len(sizes))] += np.minimum(on_nodes, most).astype(np.int64)
    clamped = np.clip(image_bytes[rows], MIN_IMAGE_BYTES, most) - MIN_IMAGE_BYTES
    return clamped * MAX_SCORE // (most - MIN_IMAGE_BYTES)
