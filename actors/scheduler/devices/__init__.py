"""Allocates devices to ResourceClaims on a node (Dynamic Resource Allocation, KEP-4381).

    pools         resource pools built from ResourceSlices; `device` is one device
    requests      parsed device requests; `selectors` evaluates their CEL selectors
    in_use        devices that are already allocated
    capacity      consumable capacity
    search        the backtracking search and its constraints; `tentative` holds its provisional choices
    allocator     the entry point, which also builds the AllocationResult

The behavior follows dynamic-resource-allocation/structured in Kubernetes.
"""
