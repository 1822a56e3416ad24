"""Repeats one operation in a thread, and records its failures."""

import threading
import time
from collections.abc import Callable

from .lab import eventually

INTERVAL_S = 0.2
MAX_OPERATIONS = 10_000

Operation = Callable[[], object]
# The start time of an operation that has ended, and its error.
Outcome = tuple[float, str | None]


class Client:
    def __init__(self, operation: Operation) -> None:
        self.name = operation.__name__
        self.operation = operation
        self.outcomes: list[Outcome] = []
        self.reported = 0
        self.stopped = threading.Event()
        threading.Thread(target=self.repeat, daemon=True).start()

    def repeat(self) -> None:
        while len(self.outcomes) < MAX_OPERATIONS and not self.stopped.wait(INTERVAL_S):
            began = time.monotonic()
            try:
                self.operation()
                self.outcomes.append((began, None))
            except Exception as error:
                self.outcomes.append((began, f"{time.strftime('%T')} {self.name}, after {time.monotonic() - began:.1f} s: {error!r}"))

    def failures_until(self, moment: float) -> tuple[list[str], float]:
        """Waits until an operation that began after `moment` has succeeded.

        Returns the failures since the last call, and the seconds from the first of them to the success after the last.
        """

        def up_to_a_success() -> list[Outcome]:
            outcomes = self.outcomes[self.reported :]
            began, error = outcomes[-1]
            assert error is None, error
            return outcomes if began > moment else []

        outcomes = eventually(f"the client {self.name} succeeds", up_to_a_success)
        self.reported += len(outcomes)
        failed = [index for index, (_, error) in enumerate(outcomes) if error]
        outage_s = outcomes[failed[-1] + 1][0] - outcomes[failed[0]][0] if failed else 0
        print(f"{self.name}: {len(failed)} of {len(outcomes)} failed, for {outage_s:.0f} s")
        return [error for _, error in outcomes if error], outage_s
