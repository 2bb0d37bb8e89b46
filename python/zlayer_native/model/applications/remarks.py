"""Messages about the side effects of applying an application."""

lazy from zlayer_native.model.generated.applications import ApplicationChanged


def remarks(response: ApplicationChanged, *, dry_run: bool = False) -> list[str]:
    """Return the cluster's notes, and a line for each member that is not in the release."""
    when = "would be removed after it" if dry_run else "is removed once that has succeeded"
    stays = "stays until one is applied with --prune"
    return [
        *response["notes"],
        *(f"{name} is not in the release, and {when}" for name in response["prune"]),
        *(f"{name} is not in the release, and {stays}" for name in response["left_over"]),
    ]
