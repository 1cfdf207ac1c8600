"""The services that all request-handling packages share, such as the watch cache, registry, authorizer and clock.

`Server` extends them for the verb handlers. Admission depends only on this subset, so it cannot call back into the verb
handlers.
"""

from dataclasses import dataclass, field
from random import Random
from typing import Any

from kubus.actors.apiserver.admission.plugins.settings import AdmissionSettings
from kubus.actors.apiserver.authorization.authorizer import Authorizer
from kubus.actors.apiserver.resources.resource import Registry
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.actors.apiserver.storage.client import StateClient
from kubus.actors.apiserver.storage.consistent_read import ConsistentReadBarrier
from kubus.api.config import ClusterConfig
from kubus.runtime import environment
from kubus.runtime.clock import Clock


@dataclass(slots=True, kw_only=True)
class Dependencies:
    config: ClusterConfig
    registry: Registry
    clock: Clock
    state: StateClient
    cache: WatchCache
    barrier: ConsistentReadBarrier
    authorizer: Authorizer
    log: Any
    admission: AdmissionSettings = AdmissionSettings()
    # The buckets of EventRateLimit, by the index of the limit and the hash of the key: the tokens, and their time.
    event_buckets: dict[int, dict[int, tuple[float, float]]] = field(default_factory=dict)
    random: Random = field(default_factory=environment.random)
    # The loopback port of a webhook under fault exploration, by NAMESPACE/SERVICE:PORT.
    local_service_ports: dict[str, int] = field(default_factory=dict)
