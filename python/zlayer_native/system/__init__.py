"""What any process needs of its operating system and of asyncio. Knows nothing of clusters."""
