"""Locks, leases, elections, watches, mirrors, sequences and transactions for Kahuna.

Client is for threads, and kahuna.aio.Client has the same methods for asyncio. Times are in seconds.
"""

from . import aio
from ._blocking import Client, Election, Hold, Leadership, Lease, Lock, Mirror, RWLock, Sequence, Transaction
from ._keys import Change, Commit, Entry, Fence, Snapshot
from ._lifetime import Cancellation
from ._owners import Holder, Waiter
from .errors import (
    CancelledError,
    ClosedError,
    CollectedError,
    ConditionError,
    ConflictError,
    KahunaError,
    LockHeldError,
    LostError,
    ServerError,
    UnavailableError,
    UncertainError,
)

__all__ = [
    "Cancellation",
    "CancelledError",
    "Change",
    "Client",
    "ClosedError",
    "CollectedError",
    "Commit",
    "ConditionError",
    "ConflictError",
    "Election",
    "Entry",
    "Fence",
    "Hold",
    "Holder",
    "KahunaError",
    "Leadership",
    "Lease",
    "Lock",
    "LockHeldError",
    "LostError",
    "Mirror",
    "RWLock",
    "Sequence",
    "ServerError",
    "Snapshot",
    "Transaction",
    "UnavailableError",
    "UncertainError",
    "Waiter",
    "aio",
]
