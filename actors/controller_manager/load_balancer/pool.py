"""Allocates addresses from the configured load balancer pool, each to one Service at a time.

An address is reserved as soon as it is chosen, before it appears in the Service's status. It stays reserved under the
Service's name until it is released.

A released address is reused only after the other free addresses.
"""

import bisect
import itertools
from collections.abc import Callable, Collection, Iterable, Sequence
from ipaddress import AddressValueError, IPv4Address, IPv6Address
from typing import TYPE_CHECKING

from kubus.api.load_balancer import address_range, ip_family

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Service

# Some devices treat addresses that end in these octets as network or broadcast addresses. They are assigned on request.
AVOIDED_LAST_OCTETS = (0, 255)


class AddressUnavailableError(Exception):
    """No load balancer address can be assigned to the Service. The message gives the reason."""


def _is_never_foreign(address: str) -> bool:
    return False


class AddressPool:
    """The configured pool of load balancer addresses. A Service gets an address for all its IP families or none."""

    def __init__(self, ranges: Sequence[str], is_foreign: Callable[[str], bool] = _is_never_foreign):
        """`is_foreign` says whether an address belongs to another cluster on this machine."""
        texts = {family: [text for text in ranges if ip_family(text) == family] for family in ("IPv4", "IPv6")}
        self._of_family = {
            family: _SingleFamilyPool(family, found, is_foreign) for family, found in texts.items() if found
        }

    def __contains__(self, address: str) -> bool:
        return any(address in found for found in self._of_family.values())

    @property
    def families(self) -> Collection[str]:
        return self._of_family.keys()

    def allocate(
        self, service: str, families: Sequence[str] = ("IPv4",), requested: str = "", previous: Iterable[str] = ()
    ) -> tuple[str, ...]:
        """Allocate load balancer addresses to a Service. Raises AddressUnavailableError.

        The order of preference is: the requested address, the current one, the previous one, and any free one.
        """
        if requested and (requested not in self or ip_family(requested) not in families):
            raise AddressUnavailableError(
                f"{requested} is not in the load balancer's address pool or has the wrong IP family"
            )
        wanted, before = (
            {ip_family(requested): requested} if requested else {},
            {ip_family(address): address for address in previous},
        )
        chosen = {
            family: self._of_family[family].choose(service, wanted.get(family, ""), before.get(family, ""))
            for family in families
        }
        self.release(service)
        for family, address in chosen.items():
            self._of_family[family].assign(service, address)
        return tuple(chosen.values())

    def reserve_existing(self, service: str, addresses: Iterable[str]) -> None:
        """Reserve a Service's existing addresses. Raises AddressUnavailableError if one is taken or not in the pool."""
        unavailable = [address for address in addresses if not self._try_reserve(service, address)]
        if unavailable:
            raise AddressUnavailableError(f"{unavailable[0]} is not free in the load balancer's address pool")

    def _try_reserve(self, service: str, address: str) -> bool:
        found = self._of_family.get(ip_family(address))
        if found is None or address not in found or found.service_using(address) not in ("", service):
            return False
        found.assign(service, address)
        return True

    def allocated_to(self, service: str) -> frozenset[str]:
        return frozenset(address for found in self._of_family.values() if (address := found.allocated_to(service)))

    def release(self, service: str) -> None:
        """Release all addresses allocated to the Service."""
        for found in self._of_family.values():
            found.release(service)


class _SingleFamilyPool:
    """The pool addresses of one IP family."""

    def __init__(self, family: str, ranges: Sequence[str], is_foreign: Callable[[str], bool]):
        self._is_foreign = is_foreign
        self._family, self._ranges = family, [address_range(text) for text in ranges]
        self._ends = list(itertools.accumulate(map(len, self._ranges)))
        self._service_of_address: dict[str, str] = {}
        self._address_of_service: dict[str, str] = {}
        self._next = 0

    def __contains__(self, address: str) -> bool:
        try:
            number = int(self._parse_address(address))
        except AddressValueError:
            return False
        return any(number in each for each in self._ranges)

    def choose(self, service: str, requested: str, previous: str) -> str:
        """Return the address to assign to the Service. Raises AddressUnavailableError if none is available."""
        if requested:
            return self._requested_address(service, requested)
        if (current := self._address_of_service.get(service)) and not self._is_foreign(current):
            return current
        return previous if previous and previous in self and self._is_free(previous) else self._next_free_address()

    def assign(self, service: str, address: str) -> None:
        self.release(service)
        self._service_of_address[address], self._address_of_service[service] = service, address

    def allocated_to(self, service: str) -> str:
        return self._address_of_service.get(service, "")

    def service_using(self, address: str) -> str:
        return self._service_of_address.get(address, "")

    def release(self, service: str) -> None:
        if service in self._address_of_service:
            del self._service_of_address[self._address_of_service.pop(service)]

    def _requested_address(self, service: str, text: str) -> str:
        address = str(self._parse_address(text))
        if (holder := self._service_of_address.get(address, service)) != service:
            raise AddressUnavailableError(f"{text} belongs to Service {holder}")
        if self._is_foreign(address):
            raise AddressUnavailableError(f"{text} belongs to another cluster on this machine")
        return address

    def _is_free(self, address: str) -> bool:
        return address not in self._service_of_address and not self._is_foreign(address)

    def _next_free_address(self) -> str:
        count = self._ends[-1]
        for step in range(count):
            index = (self._next + step) % count
            number = self._address_at_index(index)
            address = str(self._parse_address(number))
            if self._is_free(address) and number & 0xFF not in AVOIDED_LAST_OCTETS:
                self._next = index + 1  # delays reuse of released addresses, which may still be in ARP caches
                return address
        taken = len(self._service_of_address)
        addresses = (str(self._parse_address(number)) for each in self._ranges for number in each)
        others = " and by another cluster on this machine" if any(map(self._is_foreign, addresses)) else ""
        raise AddressUnavailableError(
            f"all {self._family} addresses of the load balancer's pool are taken, by {taken} Services{others}"
        )

    def _address_at_index(self, index: int) -> int:
        place = bisect.bisect_right(self._ends, index)
        return self._ranges[place][index - (self._ends[place - 1] if place else 0)]

    def _parse_address(self, address: str | int) -> IPv4Address | IPv6Address:
        return IPv6Address(address) if self._family == "IPv6" else IPv4Address(address)


def service_ip_families(service: Service) -> list[str]:
    """Return the Service's IP families, primary first."""
    return service["spec"].get("ipFamilies") or ["IPv4"]


def supported_ip_families(service: Service, known: Collection[str]) -> list[str]:
    """Return the Service's IP families that are in `known`.

    Raises AddressUnavailableError if there are none, or if one is missing and the policy is RequireDualStack.
    """
    wanted = service_ip_families(service)
    found = [family for family in wanted if family in known]
    if not found or (found != wanted and service["spec"].get("ipFamilyPolicy") == "RequireDualStack"):
        lacking = next(family for family in wanted if family not in known)
        raise AddressUnavailableError(f"no {lacking} load balancer address is available")
    return found
