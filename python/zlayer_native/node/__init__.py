"""The thin layer around the core: configuration, certificates, `Cluster`, `Worker`, daemons."""
