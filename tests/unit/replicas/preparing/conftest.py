"""Fixtures of the tests that install packages."""

from tests.unit.replicas.preparing.installing import worker

__all__ = ["worker"]
