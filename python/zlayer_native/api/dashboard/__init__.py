"""The indexes behind the dashboard and behind searches, shared by all callers.

While they are in use, `Dashboard` keeps indexes of the nodes, services, jobs and replicas, and
encodes one update for all streams. A minute after the last request it stops, and only `History`
is left.
"""
