"""Decides whether a request is repeated after a failure of its token, token function or `authorize`."""

import math
import random
import time

from ._errors import ApusError

FIRST_PAUSE_SECONDS: float = 0.125
LONGEST_PAUSE_SECONDS: float = 2
# An iterator has no status, so only an error can show the caller that it is no longer current.
GRACE_SECONDS: float = 60


class TokenFunctionError(ApusError):
    """Carries the exception of a token function to `TokenRetry`. The user receives that exception."""

    def __init__(self, cause: Exception) -> None:
        super().__init__("client", "token_failed", str(cause))
        self.cause: Exception = cause


def needs_token(error: ApusError) -> bool:
    return isinstance(error, TokenFunctionError) or (error.group, error.code) == ("access", "unauthenticated")


def is_undecided(error: ApusError) -> bool:
    """Whether the kind's `authorize` has failed, instead of refusing the caller."""
    return error.metadata.get("reason") == "authorize_failed"


class TokenRetry:
    """The consecutive token failures of one request.

    A stream or a wait that a node has accepted is repeated with backoff. Any other request is repeated once,
    so that a wrong token is reported promptly.
    """

    def __init__(self, *, has_token_function: bool) -> None:
        self.was_accepted: bool = False
        self._has_token_function: bool = has_token_function
        self._failed_at: float | None = None
        self._pause: float = FIRST_PAUSE_SECONDS

    def made_progress(self) -> None:
        self.was_accepted = True
        self._failed_at = None
        self._pause = FIRST_PAUSE_SECONDS

    def delay_after(self, error: ApusError, deadline: float = math.inf) -> float:
        """Returns the seconds until the next attempt, or raises the error if it is final."""
        now = time.monotonic()
        is_first_rejection = self._failed_at is None and not isinstance(error, TokenFunctionError)
        if self._failed_at is None:
            self._failed_at = now
        may_retry = now - self._failed_at < GRACE_SECONDS if self.was_accepted else is_first_rejection
        delay = random.uniform(self._pause, 2 * self._pause)
        may_recover = self.was_accepted if is_undecided(error) else self._has_token_function
        if not may_recover or not may_retry or now + delay >= deadline:
            raise error.cause if isinstance(error, TokenFunctionError) else error
        self._pause = min(2 * self._pause, LONGEST_PAUSE_SECONDS)
        return delay
