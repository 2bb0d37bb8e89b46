"""This machine's identity and resources, as its kernel and cgroups report them."""
