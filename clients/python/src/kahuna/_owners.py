"""The holders and waiters of a lock."""

import re
from dataclasses import dataclass

_LABELLED = re.compile(r"(.*)@[^@]*:\d+:[0-9a-f]+", re.DOTALL)


@dataclass(frozen=True)
class _Owner:
    owner: str

    @property
    def label(self) -> str | None:
        """The label in the owner, if it has one."""
        match = _LABELLED.fullmatch(self.owner)
        return match[1] if match else None


@dataclass(frozen=True)
class Holder(_Owner):
    """An owner that holds a lock."""

    token: int
    ttl: float | None
    """The seconds until the hold expires, or None if it is attached to a lease."""
    lease: int | None


@dataclass(frozen=True)
class Waiter(_Owner):
    """An owner that waits for a lock."""

    mode: str
    """exclusive, shared or permits."""
    waited: float
