"""What all `zlayerd` processes share: exit codes, children, options, input and text."""
