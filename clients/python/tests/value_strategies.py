"""Generates the scalars that docs/clients/values.md promises to keep exactly."""

import sys
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path

from hypothesis import HealthCheck, configuration, settings
from hypothesis import strategies as st

# Hypothesis would otherwise write its caches into the package's folder.
configuration.set_hypothesis_home_dir(Path(sys.prefix, "hypothesis-cache"))

TEXTS: st.SearchStrategy[str] = st.text(max_size=12)
INTEGERS: st.SearchStrategy[int] = st.integers(-(2**63), 2**63 - 1)
FLOATS: st.SearchStrategy[float] = st.floats(allow_nan=False, allow_infinity=False)
DECIMALS: st.SearchStrategy[Decimal] = st.builds(
    lambda digits, exponent: Decimal(f"{digits}e{exponent}"),
    st.integers(1 - 10**38, 10**38 - 1),
    st.integers(-128, 127),
)
DATES: st.SearchStrategy[datetime] = st.one_of(
    st.datetimes(
        datetime(1729, 1, 1),
        datetime(2272, 12, 31),
        timezones=st.sampled_from([UTC, timezone(timedelta(hours=-9.5))]),
    ),
    st.datetimes(timezones=st.just(UTC)).map(
        lambda date: date.replace(microsecond=date.microsecond // 1000 * 1000)
    ),
)


def seeded(examples: int) -> settings:
    return settings(
        max_examples=examples,
        derandomize=True,
        database=None,
        deadline=None,
        suppress_health_check=list(HealthCheck),
    )
