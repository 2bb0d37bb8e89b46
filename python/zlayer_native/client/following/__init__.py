"""Waiting and following, once for the library and the command line. It loads no core."""
