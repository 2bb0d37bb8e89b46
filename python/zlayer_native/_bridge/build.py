"""How the core was built. Wraps a part of `rust/zlayer-py/src/lib.rs`."""

from zlayer_native._native import is_optimised

__all__ = ["UNOPTIMISED", "is_optimised"]

#: The warning that benchmarks print for a development build.
UNOPTIMISED = (
    "the core is an unoptimised development build, so its figures do not show the product's "
    "speed or memory; run `make build-release` first"
)
