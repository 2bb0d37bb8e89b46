"""The typed client of the HTTP API.

Generated from `api/openapi.json` by `make openapi`; never edited.
"""
