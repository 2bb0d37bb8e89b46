"""Creates folders to pack, and opens the packed archives."""

import io
import tarfile
from pathlib import Path

from zlayer_native.model.packing.packing import pack


def tree(root: Path, files: dict[str, str]) -> Path:
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(content)
    return root


def opened(folder: Path) -> tarfile.TarFile:
    return tarfile.open(fileobj=io.BytesIO(b"".join(pack(folder).chunks())))
