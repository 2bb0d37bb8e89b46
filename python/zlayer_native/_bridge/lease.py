"""The core's lease table and heartbeat TTL."""

from zlayer_native._native import AdaptiveTtlConfig, ExpiredLease, LeaseTable

__all__ = ["AdaptiveTtlConfig", "ExpiredLease", "LeaseTable"]
