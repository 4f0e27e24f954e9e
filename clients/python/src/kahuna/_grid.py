"""The grid of the wall clock, on which an idle client repeats its renewals and slices.

The requests of a fleet then arrive together, and share log entries and confirmed reads. The grid makes a request
early and never late, so a wrong clock costs only that sharing.
"""

from time import time_ns  # a program's later mock of the module time gets no calls from here

_SLICE_STEP_MS = 100
RENEWAL_STEP_MS = 200  # a log entry costs more than a read
_TOLERANCE_MS = 10  # an end this close before a step counts as on it, because timers can fire early
_INTERVAL_MIN = 1.0


def on_grid(interval: float, elapsed: float = 0, step_ms: int = _SLICE_STEP_MS) -> float:
    """Shorten an interval that began elapsed seconds ago, so that it ends on the grid."""
    excess_ms = int(time_ns() / 1e6 + (interval - elapsed) * 1000) % step_ms
    if interval < _INTERVAL_MIN or excess_ms >= step_ms - _TOLERANCE_MS:
        return interval
    return (interval * 1000 - excess_ms) / 1000
