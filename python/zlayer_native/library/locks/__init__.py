"""Locks and elections for asyncio, and the parts that their blocking versions share."""
