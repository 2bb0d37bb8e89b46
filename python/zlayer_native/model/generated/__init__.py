"""The types of what crosses the bridge.

Generated from the Rust types by `make bridge`; never edited.
"""
