"""The model of services: the service file, the core's spec, rollouts and output.

Public names are imported on first use.
"""

lazy from zlayer_native.model.services.declaration import Service
lazy from zlayer_native.model.services.reading import parse_service, read_services
lazy from zlayer_native.model.services.spec import declaration_of, normalized, to_spec

__all__ = ["Service", "declaration_of", "normalized", "parse_service", "read_services", "to_spec"]
