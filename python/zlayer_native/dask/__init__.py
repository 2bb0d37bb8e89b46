"""Dask on a cluster. Needs the extra `dask`."""

from importlib.util import find_spec

if find_spec("distributed") is None:
    raise ModuleNotFoundError(
        "zlayer_native.dask needs Dask: pip install 'dask[distributed]'", name="distributed"
    )

from zlayer_native.dask.cluster import ZlayerCluster

__all__ = ["ZlayerCluster"]
