"""Reading of systemd's unit files."""


def service_settings(unit: str) -> dict[str, str]:
    """The settings in the section [Service] of a unit."""
    lines = unit.partition("[Service]")[2].partition("\n[")[0].splitlines()
    pairs = (line.partition("=") for line in lines if line and not line.startswith("#"))
    return {key: value for key, _, value in pairs}
