"""`connect`: the classes of `Cluster`, over HTTP."""
