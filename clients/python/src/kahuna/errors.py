"""The errors of this package. The class of an error states the outcome of the request."""

from collections.abc import Sequence

from ._owners import Holder


class KahunaError(Exception):
    """The base class of all errors of this package."""


class UnavailableError(KahunaError):
    """No server completed the request in time. Nothing was changed."""


class UncertainError(KahunaError):
    """The request may or may not take effect. Read before you repeat it."""


class ServerError(KahunaError):
    """The server rejected the request or the credentials. Repeating it usually fails again."""


class CollectedError(ServerError):
    """The requested history is no longer retained. Start again from the current state."""


class ConflictError(ServerError):
    """A transaction conflicted with other writers until its timeout. Nothing was changed."""


class ConditionError(KahunaError):
    """A condition of a write failed. Nothing was changed."""


class LockHeldError(KahunaError, TimeoutError):
    """Another owner still held the lock at the end of the wait."""

    holders: Sequence[Holder] = ()
    """The holders just after the wait. It is empty if they have left or could not be read."""


class CancelledError(KahunaError):
    """A Cancellation has ended the wait, campaign, watch or transaction."""


class LostError(KahunaError):
    """A lock or lease has ended, or could not be renewed in time. Stop the work that it protects."""


class ClosedError(KahunaError):
    """The client is closed."""
