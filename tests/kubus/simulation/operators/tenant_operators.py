"""Ten operators for the Tenants of tenants.yaml. Each has one planted bug, a subclass without it, and a check.

The operator NAME has the fixed version NAMEFixed and the check NAME.check.
"""

import contextlib

import kubus

TENANTS, NAMESPACE, LABEL = "tenants.example.com", "default", "tenant"
FINALIZER = "example.com/cleanup"


def name_of(obj):
    return obj["metadata"]["name"]


def child_of(tenant, kind="ConfigMap", *, is_owned=True, is_named=True, **data):
    name = name_of(tenant)
    metadata = {"namespace": NAMESPACE, "labels": {LABEL: name}}
    metadata |= {"name": name} if is_named else {"generateName": f"{name}-"}
    if is_owned:
        owner = {"apiVersion": "example.com/v1", "kind": "Tenant", "name": name, "uid": tenant["metadata"]["uid"]}
        metadata["ownerReferences"] = [owner]
    return {"apiVersion": "v1", "kind": kind, "metadata": metadata} | ({"data": data} if data else {})


def is_child(child, tenant):
    return any(owner["uid"] == tenant["metadata"]["uid"] for owner in child["metadata"].get("ownerReferences", ()))


@contextlib.contextmanager
def ignoring(code):
    try:
        yield
    except kubus.ApiError as error:
        if error.code != code:
            raise


def expect_children(cluster, value=lambda tenant: None, resource="configmaps"):
    """Check that each Tenant has one child with this data, and that there is no other child."""
    expected = sorted(((name_of(tenant), value(tenant)) for tenant in cluster.objects(TENANTS)), key=str)
    children = cluster.objects(resource, label_selector=LABEL)
    actual = sorted(((child["metadata"]["labels"][LABEL], child.get("data")) for child in children), key=str)
    assert actual == expected, f"the {resource} are {actual} instead of {expected}"


class Operator(kubus.Actor):
    """Calls `sync` or `clean_up` for a Tenant whenever it or one of its children of the watched resources changes."""

    watched = ("configmaps",)

    async def start(self):
        self.tenants, self.queue = self.informer(TENANTS), kubus.WorkQueue(self.clock)
        self.children = {resource: self.informer(resource, label_selector=LABEL) for resource in self.watched}
        for informer in self.children.values():
            informer.on_change(lambda key, old, new: self.enqueue_owner(new or old))
        self.spawn(self.run(), "operator")

    def enqueue_owner(self, child):
        self.queue.add(f"{NAMESPACE}/{child['metadata']['labels'][LABEL]}")

    async def run(self):
        for informer in self.children.values():
            await informer.synced()
        await self.reconcile(self.tenants, self.process, queue=self.queue, workers=1)

    async def process(self, key):
        tenant = self.tenants.get(key)
        await (self.clean_up(key.partition("/")[2]) if tenant is None else self.sync(tenant))

    async def clean_up(self, name):
        """The garbage collector deletes the children that have an owner."""

    async def read(self, resource, name):
        with ignoring(404):
            return await self.api.get(resource, name, NAMESPACE)

    async def delete(self, resource, name):
        with ignoring(404):
            await self.api.delete(resource, name, NAMESPACE)

    async def set_status(self, tenant, **status):
        patch = {"metadata": {"uid": tenant["metadata"]["uid"]}, "status": status}
        await self.api.patch(TENANTS, name_of(tenant), patch, NAMESPACE, subresource="status")


class TwoWrites(Operator):
    """Takes the first of two writes as proof of the second."""

    watched = ("configmaps", "serviceaccounts")

    async def sync(self, tenant):
        settings = await self.read("configmaps", name_of(tenant))
        if settings is None or not is_child(settings, tenant):
            await self.api.apply("configmaps", child_of(tenant))
            await self.api.apply("serviceaccounts", child_of(tenant, "ServiceAccount"))

    @staticmethod
    def check(cluster):
        expect_children(cluster)
        expect_children(cluster, resource="serviceaccounts")


class TwoWritesFixed(TwoWrites):
    async def sync(self, tenant):
        await self.api.apply("configmaps", child_of(tenant))
        await self.api.apply("serviceaccounts", child_of(tenant, "ServiceAccount"))


class EarlyFinalizerRemoval(Operator):
    """Releases a Tenant before it has cleaned up."""

    watched = ()

    async def sync(self, tenant):
        if "deletionTimestamp" in tenant["metadata"]:
            await self.finalize(tenant)
        else:
            # The update also proves that the cached Tenant is current.
            await self.set_finalizers(tenant, [FINALIZER])
            await self.api.apply("configmaps", child_of(tenant, is_owned=False))

    async def finalize(self, tenant):
        await self.set_finalizers(tenant, [])
        await self.delete("configmaps", name_of(tenant))

    async def set_finalizers(self, tenant, finalizers):
        await self.api.update(TENANTS, tenant | {"metadata": tenant["metadata"] | {"finalizers": finalizers}})

    check = staticmethod(expect_children)


class EarlyFinalizerRemovalFixed(EarlyFinalizerRemoval):
    async def finalize(self, tenant):
        await self.delete("configmaps", name_of(tenant))
        await self.set_finalizers(tenant, [])


class StateInMemory(Operator):
    """Gives each Tenant a unique port, but remembers the ports only in memory."""

    next_port = 8000

    async def sync(self, tenant):
        child = await self.read("configmaps", name_of(tenant))
        if child is None or not is_child(child, tenant):
            await self.api.apply("configmaps", child_of(tenant, port=str(await self.allocate())))

    async def allocate(self):
        self.next_port += 1
        return self.next_port

    @staticmethod
    def check(cluster):
        ports = [child["data"]["port"] for child in cluster.objects("configmaps", label_selector=LABEL)]
        assert len(ports) == len(set(ports)) == len(cluster.objects(TENANTS)), f"the ports are {ports}"


class StateInMemoryFixed(StateInMemory):
    async def allocate(self):
        children = (await self.api.list("configmaps", label_selector=LABEL))["items"]
        return 1 + max((int(child["data"]["port"]) for child in children), default=8000)


class MissedDeletion(Operator):
    """Cleans up only if it sees the deletion of a Tenant."""

    watched = ()

    async def sync(self, tenant):
        await self.api.apply("configmaps", child_of(tenant, is_owned=False))

    async def clean_up(self, name):
        await self.delete("configmaps", name)

    check = staticmethod(expect_children)


class MissedDeletionFixed(MissedDeletion):
    watched = ("configmaps",)


class RepeatedCreate(Operator):
    """Creates a child with a generated name, and then records that name."""

    async def sync(self, tenant):
        tenant = await self.read(TENANTS, name_of(tenant))
        if tenant is not None and "child" not in tenant.get("status", {}):
            await self.set_status(tenant, child=await self.create_child(tenant))

    async def create_child(self, tenant):
        return name_of(await self.api.create("configmaps", child_of(tenant, is_named=False)))

    check = staticmethod(expect_children)


class RepeatedCreateFixed(RepeatedCreate):
    async def create_child(self, tenant):
        child = child_of(tenant)
        child["metadata"]["name"] += f"-{tenant['metadata']['uid']}"
        return name_of(await self.api.apply("configmaps", child))


class IgnoredConflict(Operator):
    """Lists all Tenants in one ConfigMap, and assumes that a conflict is followed by another reconciliation."""

    watched = ()

    async def run(self):
        self.queue.add(f"{NAMESPACE}/index")  # Tenants may have been deleted while the operator was down
        await super().run()

    async def process(self, key):
        plans = {name_of(tenant): tenant["spec"]["plan"] for tenant in map(self.tenants.get, self.tenants.keys())}
        index = await self.read("configmaps", "index")
        if index is None:
            metadata = {"name": "index", "namespace": NAMESPACE}
            await self.api.create("configmaps", {"metadata": metadata, "data": plans})
        elif index.get("data", {}) != plans:
            await self.save(index | {"data": plans})

    async def save(self, index):
        with ignoring(409):
            await self.api.update("configmaps", index)

    @staticmethod
    def check(cluster):
        plans = {name_of(tenant): tenant["spec"]["plan"] for tenant in cluster.objects(TENANTS)}
        index = cluster.get("configmaps", "index").get("data", {})
        assert index == plans, f"the index has {index} instead of {plans}"


class IgnoredConflictFixed(IgnoredConflict):
    async def save(self, index):
        await self.api.update("configmaps", index)


class TimeoutAsFailure(Operator):
    """Reports that provisioning has failed if its outcome is unknown."""

    async def sync(self, tenant):
        tenant = await self.read(TENANTS, name_of(tenant))
        if tenant is not None and "phase" not in tenant.get("status", {}):
            child = child_of(tenant)
            child["metadata"]["name"] += f"-{tenant['metadata']['uid']}"
            await self.set_status(tenant, phase=await self.provision(child))

    async def provision(self, child):
        try:
            await self.api.apply("configmaps", child)
        except kubus.ApiError, kubus.BusError:
            return "Failed"
        return "Ready"

    @staticmethod
    def check(cluster):
        children = cluster.objects("configmaps", label_selector=LABEL)
        for tenant in cluster.objects(TENANTS):
            phase, exists = tenant["status"]["phase"], any(is_child(child, tenant) for child in children)
            assert exists == (phase == "Ready"), f"{name_of(tenant)} is {phase}, and has a child: {exists}"


class TimeoutAsFailureFixed(TimeoutAsFailure):
    async def provision(self, child):
        await self.api.apply("configmaps", child)
        return "Ready"


class StaleCache(Operator):
    """Assumes that its cache has the child that it has just created."""

    async def sync(self, tenant):
        if not await self.children_of(tenant):
            await self.api.create("configmaps", child_of(tenant, is_named=False))
        await self.set_status(tenant, observedGeneration=tenant["metadata"]["generation"])

    async def children_of(self, tenant):
        cache = self.children["configmaps"]
        return [child for child in map(cache.get, cache.keys()) if is_child(child, tenant)]

    check = staticmethod(expect_children)


class StaleCacheFixed(StaleCache):
    async def children_of(self, tenant):
        listed = await self.api.list("configmaps", label_selector=LABEL)
        children = [child for child in listed["items"] if is_child(child, tenant)]
        for surplus in children[1:]:
            await self.delete("configmaps", name_of(surplus))
        return children


class EdgeTriggered(Operator):
    """Updates a child only if it has seen the Tenant's previous plan."""

    async def start(self):
        await super().start()
        self.changed = set()
        self.tenants.on_change(self.note_change)

    def note_change(self, key, old, new):
        if old is not None and new is not None and old["spec"] != new["spec"]:
            self.changed.add(name_of(new))

    async def sync(self, tenant):
        child = await self.read("configmaps", name_of(tenant))
        if child is None or not is_child(child, tenant) or self.is_outdated(child, tenant):
            await self.api.apply("configmaps", child_of(tenant, plan=tenant["spec"]["plan"]))

    def is_outdated(self, child, tenant):
        return name_of(tenant) in self.changed

    @staticmethod
    def check(cluster):
        expect_children(cluster, lambda tenant: {"plan": tenant["spec"]["plan"]})


class EdgeTriggeredFixed(EdgeTriggered):
    def is_outdated(self, child, tenant):
        return child["data"]["plan"] != tenant["spec"]["plan"]


class ReusedName(Operator):
    """Identifies a Tenant by its name, so a new Tenant can inherit the credentials of a deleted one."""

    async def sync(self, tenant):
        child = await self.read("configmaps", name_of(tenant))
        if child is None or not self.belongs_to(child, tenant):
            await self.api.apply("configmaps", child_of(tenant, is_owned=False, account=tenant["metadata"]["uid"]))

    def belongs_to(self, child, tenant):
        return name_of(child) == name_of(tenant)

    async def clean_up(self, name):
        await self.delete("configmaps", name)

    @staticmethod
    def check(cluster):
        expect_children(cluster, lambda tenant: {"account": tenant["metadata"]["uid"]})


class ReusedNameFixed(ReusedName):
    def belongs_to(self, child, tenant):
        return child["data"]["account"] == tenant["metadata"]["uid"]


BUGS = [operator.__name__ for operator in Operator.__subclasses__()]
