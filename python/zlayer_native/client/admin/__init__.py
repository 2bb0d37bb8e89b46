"""The steps of administrative commands, for both the command line and `connect`.

They block, and load no asyncio, so that a verb starts quickly.
"""
