"""Operating-system and asyncio utilities for any process, with no knowledge of clusters."""
