"""The feature levels at which this version serves. Wraps a part of `rust/zlayer-py/src/lib.rs`."""

from zlayer_native._native import feature_levels

__all__ = ["feature_levels"]
