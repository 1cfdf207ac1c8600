"""A fake API server for TokenReviews and SubjectAccessReviews."""

from typing import Any

from kubus.api.errors import ApiError

SCRAPER = {"username": "system:serviceaccount:m:scraper", "groups": ["system:serviceaccounts"]}


class Api:
    """A fake API server that accepts the tokens t1, t2 and so on, and allows configured requests."""

    def __init__(self, *allowed: str) -> None:
        self.allowed, self.requests, self.is_away = allowed, list[str](), False

    async def create(self, resource: str, review: dict[str, Any]) -> dict[str, Any]:
        if self.is_away:
            raise ApiError(503, "ServiceUnavailable", "away")
        spec = review["spec"]
        if review["kind"] == "TokenReview":
            self.requests.append(spec["token"])
            known = spec["token"].startswith("t")
            return {"status": {"authenticated": known, "user": SCRAPER if known else {}}}
        attributes = spec["resourceAttributes"]
        assert (attributes["resource"], attributes["name"]) == ("nodes", "w1")
        self.requests.append(f"{attributes['verb']} {attributes['subresource']}")
        return {"status": {"allowed": attributes["subresource"] in self.allowed}}
