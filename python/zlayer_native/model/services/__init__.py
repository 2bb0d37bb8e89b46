"""The model of services: the service file, the core's spec, rollouts and output.

Public names are imported on first use.
"""

from typing import TYPE_CHECKING

from zlayer_native._lazy_exports import export_lazily

if TYPE_CHECKING:  # After a change here, run `make exports`.
    from zlayer_native.model.services.declaration import Service as Service
    from zlayer_native.model.services.reading import parse_service as parse_service
    from zlayer_native.model.services.reading import read_services as read_services
    from zlayer_native.model.services.spec import declaration_of as declaration_of
    from zlayer_native.model.services.spec import normalized as normalized
    from zlayer_native.model.services.spec import to_spec as to_spec

export_lazily(globals())
