"""The rules for a lock as a context manager and as a decorator."""

import contextlib
import inspect
import threading
from collections.abc import Coroutine
from types import FrameType

_EXPLICIT = object()  # the key of a block that a program has begun with a call of __enter__


def _key(frame: FrameType) -> object:
    """Return the exit stack whose method runs in a frame, or else the frame."""
    if frame.f_globals is vars(contextlib):
        stack = frame.f_locals.get("self")
        if isinstance(stack, contextlib.ExitStack | contextlib.AsyncExitStack):
            return stack
    return frame


class Blocks[T]:
    """The holds of the open with blocks of one lock object.

    Python does not tell __exit__ which block ends, and the thread or task does not identify it: generators
    interleave their blocks, and frameworks end a block in another thread. But a with statement begins and
    ends in one frame, and the blocks of one frame or exit stack end in reverse order. A program that calls
    __enter__ itself gives no such guarantee, so it can have only one block at a time.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._mutex = threading.RLock()
        self._holds: dict[object, list[T]] = {}

    def _keys_without_frame(self) -> list[object]:
        return [key for key in self._holds if not isinstance(key, FrameType)]

    def _ambiguous(self) -> RuntimeError:
        return RuntimeError(
            f"the end of this block of lock {self._name!r} cannot be told from that of another; "
            "enter lock.acquire() instead of the lock"
        )

    def open(self, frame: FrameType, hold: T) -> None:
        """Record the hold of a block, or raise RuntimeError. frame has called __enter__."""
        key = _key(frame)
        if key is frame and not {"__enter__", "__aenter__"}.isdisjoint(frame.f_code.co_names):
            key = _EXPLICIT
        with self._mutex:
            if key is not frame and (_EXPLICIT in self._holds or (key is _EXPLICIT and self._keys_without_frame())):
                raise self._ambiguous()
            self._holds.setdefault(key, []).append(hold)

    def close(self, frame: FrameType) -> T:
        """Return the hold of the block that ends. frame has called __exit__."""
        key = _key(frame)
        with self._mutex:
            if key not in self._holds:
                candidates = self._keys_without_frame()
                if not candidates:
                    raise RuntimeError(f"lock {self._name!r} has no open with block")
                if len(candidates) > 1:  # ExitStack.pop_all has moved the block
                    raise self._ambiguous()
                key = candidates[0]
            hold = self._holds[key].pop()
            if not self._holds[key]:
                del self._holds[key]
            return hold


def is_generator_function(function: object) -> bool:
    return inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function)


def is_generator(result: object) -> bool:
    """Report whether result is a generator, or a context manager that contextlib has made of one."""
    if isinstance(result, contextlib.ContextDecorator | contextlib.AsyncContextDecorator):
        result = getattr(result, "gen", None)
    return inspect.isgenerator(result) or inspect.isasyncgen(result)


def deferred_error(function: object) -> TypeError:
    return TypeError(f"the body of {function!r} would run after the release; acquire the lock inside it")


def finished[T](function: object, result: T) -> T:
    """Return the result of a decorated function, or raise TypeError if its work is still to be done.

    Another decorator can hide the kind of a function, so only the result shows it.
    """
    if not inspect.isawaitable(result) and not is_generator(result):
        return result
    if isinstance(result, Coroutine):
        result.close()
    raise deferred_error(function)
