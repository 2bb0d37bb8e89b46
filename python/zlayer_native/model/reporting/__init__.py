"""Problems of a configuration: what is wrong, and where the value came from."""
