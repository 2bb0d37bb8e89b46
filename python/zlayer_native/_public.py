"""Decorators that give a public class the module from which programs import it."""


def public[Class: type](cls: Class) -> Class:
    """Set the `__module__` of a class that the package exports, for tracebacks and pickles."""
    cls.__module__ = "zlayer_native"
    return cls


def public_blocking[Class: type](cls: Class) -> Class:
    """Do as `public`, for a class that `zlayer_native.blocking` exports."""
    cls.__module__ = "zlayer_native.blocking"
    return cls
