"""The block `artifacts`: limits of the artifacts that a server stores."""

from zlayer_native.model.reporting import registry
from zlayer_native.model.validation.fields import Bytes, Seconds
from zlayer_native.model.validation.model import Model


@registry.block("the block artifacts")
class ArtifactsConfig(Model):
    """Limits of the artifacts that this server stores in `<data_dir>/artifacts`.

    Attributes:
        max_size: size of the largest artifact that this server accepts.
        max_outputs_per_job: size of the outputs that all kept runs of one job may have.
        keep_unused: time until an artifact that no kept version of a service uses is deleted.
    """

    max_size: Bytes = 2 << 30
    keep_unused: Seconds = 3600
    max_outputs_per_job: Bytes = 20 << 30
