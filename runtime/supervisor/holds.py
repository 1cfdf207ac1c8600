"""The holds of one supervisor, which keep children down or paused, and their leases. Times are monotonic."""

from typing import get_args

from kubus.bus.link_faults import LinkFault
from kubus.runtime.supervisor.events import Action, HoldChanged
from kubus.runtime.supervisor.messages import HoldMode, HoldRequest


class Holds:
    """A hold refers to children by name, so it also applies to one that is removed and added again."""

    def __init__(self) -> None:
        self.active: dict[str, HoldRequest] = {}  # by ID
        self._expires_at: dict[str, float] = {}

    def place(self, hold: HoldRequest, now: float) -> list[Action]:
        self.active[hold.id] = hold
        self.renew(hold.id, now)
        return [HoldChanged(hold, "placed")]

    def renew(self, hold_id: str, now: float) -> None:
        self._expires_at.pop(hold_id, None)
        if (hold := self.active.get(hold_id)) and hold.lease_s is not None:
            self._expires_at[hold_id] = now + hold.lease_s

    def release(self, *ids: str) -> list[Action]:
        return [HoldChanged(self._remove(hold_id), "released") for hold_id in ids if hold_id in self.active]

    def expire(self, now: float) -> list[Action]:
        expired = [hold_id for hold_id, expires_at in self._expires_at.items() if now >= expires_at]
        return [HoldChanged(self._remove(hold_id), "expired") for hold_id in expired]

    def next_expiry_at(self) -> float | None:
        return min(self._expires_at.values(), default=None)

    def strongest_by_child(self) -> dict[str, HoldRequest]:
        weakest_first = sorted(self.active.values(), key=lambda hold: get_args(HoldMode).index(hold.mode))
        return {name: hold for hold in weakest_first for name in hold.names}

    def link_faults(self) -> dict[str, LinkFault]:
        return {hold.id: hold.links for hold in self.active.values() if hold.links}

    def _remove(self, hold_id: str) -> HoldRequest:
        self._expires_at.pop(hold_id, None)
        return self.active.pop(hold_id)
