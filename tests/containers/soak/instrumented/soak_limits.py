"""Lower limits, with which caches fill and entries expire during the warm-up instead of within days.

A cache that is still filling looks like a leak. Nothing is exempt from the judgement, so a limit must really hold.
"""

CACHE_ENTRIES = 2  # also for every bounded `functools.lru_cache`

LIMITS: dict[str, dict[str, float]] = {
    "kubus.actors.apiserver.actor": {"BOOKMARK_TICK_S": 0.25},
    "kubus.actors.apiserver.admission.plugins.namespace_lifecycle": {"CACHE_SIZE": CACHE_ENTRIES},
    "kubus.actors.apiserver.authentication.tokens": {"VERIFIED_TOKEN_CACHE_SIZE": CACHE_ENTRIES},
    "kubus.actors.apiserver.authorization.rbac": {"CACHE_SIZE": CACHE_ENTRIES},
    "kubus.actors.apiserver.customresources.definition": {"MAX_VALID_SPECS": CACHE_ENTRIES},
    "kubus.actors.apiserver.customresources.schema.rule_checks": {"MAX_CHECKED_SCHEMAS": CACHE_ENTRIES},
    "kubus.actors.apiserver.monitoring.denials": {"MAX_PODS": CACHE_ENTRIES},
    "kubus.actors.apiserver.monitoring.former_secrets": {"MAX_BYTES": 1024},
    "kubus.actors.apiserver.resources.apply.tracking": {"MAX_CACHED_SPECS": CACHE_ENTRIES},
    "kubus.actors.apiserver.resources.prepare": {"UID_BATCH_SIZE": CACHE_ENTRIES},
    "kubus.actors.apiserver.resources.schema.memo": {"MAX_RESULTS": CACHE_ENTRIES},
    "kubus.actors.apiserver.storage.cache.entry": {"MAX_SHARED_VALUES": CACHE_ENTRIES},
    "kubus.actors.apiserver.storage.cache.resource_cache": {"WINDOW_S": 1.0},
    "kubus.actors.apiserver.storage.object_leases": {"LEASE_REUSE_S": 1.0},
    "kubus.actors.controller_manager.garbage_collector.controller": {"ABSENT_OWNER_CACHE_SIZE": CACHE_ENTRIES},
    "kubus.actors.dns.cluster_cache": {"MAX_CACHED_RESPONSES": CACHE_ENTRIES},
    "kubus.actors.dns.lookups": {"MAX_RECENT_QUERIES": CACHE_ENTRIES},
    "kubus.actors.kubelet.reports.journal": {"MAX_REMOVED_PODS": CACHE_ENTRIES},
    "kubus.actors.scheduler.cache.arrays": {"CHANGE_LOG_SIZE": CACHE_ENTRIES, "MAX_MEMOIZED_VALUES": CACHE_ENTRIES},
    "kubus.actors.scheduler.plans": {"MAX_CACHED_RANKINGS": CACHE_ENTRIES},
    "kubus.actors.state.core": {"RETAINED_LOG_BYTES": 4096},
    "kubus.actors.state.state_machine.response_cache": {"MAX_CACHED_RESPONSES": 64},
    "kubus.api.client.events": {"MAX_CACHED_EVENTS": CACHE_ENTRIES},
}
