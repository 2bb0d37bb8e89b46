"""Grants: the permissions of an identity or API token. Wraps `rust/zlayer-py/src/grants.rs`."""

from zlayer_native._native import grants_allow

__all__ = ["grants_allow"]
