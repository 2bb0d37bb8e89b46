"""Conversion of the `services` block to a node's `ServiceSettings`."""

from zlayer_native.replicas.settings import CacheSettings, NetworkSettings, ServiceSettings
lazy from zlayer_native.node.config.document import ServicesConfig


def service_settings(
    config: ServicesConfig, *, advertise: str | None = None, private: tuple[str, ...] = ()
) -> ServiceSettings | None:
    """Return the settings for a `services` block, or None if services are disabled."""
    if not config.enabled:
        return None
    first, _, last = config.ports.partition("-")
    cache = CacheSettings(
        unpacked_bytes=config.max_unpacked_size,
        unpacked_files=config.max_unpacked_files,
        size_bytes=config.cache_size,
        images_bytes=config.image_cache_size,
        kept_bytes=config.kept_files_size,
    )
    return ServiceSettings(
        ports=(int(first), int(last)),
        stop_secs=config.stop_timeout,
        cache=cache,
        network=NetworkSettings(**vars(config.network)),
        user=config.user,
        project_accounts=config.project_accounts,
        refuse=config.refuse,
        private=private,
        advertise=advertise,
    )
