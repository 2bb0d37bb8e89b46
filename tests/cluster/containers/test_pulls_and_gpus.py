"""Slow and stalled pulls, and GPUs by a CDI file whose device is /dev/zero."""

import contextlib
import json
import os
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx
import pytest

from tests.cluster.containers.registry import busybox
from tests.cluster.containers.rig import AS_USER, MARKS, Rig
from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.containers import oci
from zlayer_native.replicas.containers.devices import add_gpus
from zlayer_native.replicas.preparing import podman
from zlayer_native.replicas.preparing.failure import Failure

pytestmark = MARKS


@contextlib.contextmanager
def throttled(rig: Rig, pause: float) -> Iterator[tuple[str, threading.Event]]:
    """A proxy of the registry that pauses after each 64 KiB, until the event is set."""
    hurry = threading.Event()

    class Proxy(BaseHTTPRequestHandler):
        timeout = 1  # Podman tries TLS first.

        def do_GET(self) -> None:
            accepted = {"Accept": ",".join(self.headers.get_all("Accept", ["*/*"]))}
            url = f"http://{rig.registry.host}{self.path}"
            answer = httpx.get(url, headers=accepted, trust_env=False)
            self.send_response(answer.status_code)
            self.send_header("Content-Type", answer.headers["Content-Type"])
            self.end_headers()
            with contextlib.suppress(OSError):
                for at in range(0, len(answer.content), 1 << 16):
                    hurry.wait(at and pause)
                    self.wfile.write(answer.content[at : at + (1 << 16)])

    with ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"127.0.0.1:{server.server_port}", hurry
        finally:
            hurry.set()
            server.shutdown()


def test_a_pull_shows_its_progress_and_survives_a_kill_of_the_worker(rig: Rig) -> None:
    with throttled(rig, 600) as (host, hurry):
        keys = {"image": rig.pinned(f"{host}/box:1"), **rig.on("root")}
        rig.declare("services", "slow", "exec sleep 600", **keys)
        rig.wait_for("slow", "pulling the image: 0 MiB")
        rig.start("root")
        hurry.set()
        rig.service("slow", **keys)
    assert f"pulling {host}/box@sha256:" in rig.shown("service", "logs", "slow")
    assert not [*rig.folder("root").glob("images/tmp/*")]


@pytest.mark.slow
def test_a_pull_is_aborted_only_when_it_makes_no_progress(rig: Rig, tmp_path: Path) -> None:
    def pull(pause: float) -> int:
        with throttled(rig, pause) as (host, _):
            how = {"max_bytes": 1 << 30, "output": print, "stall_secs": 10}
            return podman.pull(str(tmp_path), f"{host}/box:1", None, **how)["size"]

    podman.prepare_store(tmp_path)
    with pytest.raises(Failure, match="has sent nothing") as stalled:
        pull(600)
    assert stalled.value.blame == "node"
    assert pull(1) > 1 << 20


def test_a_full_disk_is_the_nodes_fault(rig: Rig) -> None:
    image = rig.registry.push("large:1", busybox(), {"/large": os.urandom(8 << 20)})
    script = 'umask 77; mkdir -p "$0" && mount -t tmpfs -o size=4m none "$0" && exec "$@"'
    rig.start("full", prefix=["unshare", "-m", "sh", "-c", script, f"{rig.folder('full')}/images"])
    rig.declare("services", "large", "true", image=rig.pinned(image), **rig.on("full"))
    assert "node fault" in str(rig.wait_for("large", "the disk is full"))
    rig.end("large")


def test_a_worker_that_becomes_root_pulls_its_images_again(rig: Rig) -> None:
    image = rig.registry.push("owned:1", busybox() | {"/home/app/file": b""}, User="app")
    rig.start("rising", prefix=AS_USER)
    keys = {"image": rig.pinned(image), **rig.on("rising")}
    assert rig.output("before", "stat -c %u /bin/busybox /home/app", **keys) == "1234\n1234"
    rig.workers["rising"].terminate()
    rig.start("rising")
    assert rig.output("after", "stat -c %u /bin/busybox /home/app", **keys) == "0\n1234"


def test_gpus_come_from_the_cdi_file_as_it_is_now(tmp_path: Path) -> None:
    (driver := tmp_path / "libcuda").write_text("driver\n")
    hook = {
        "hookName": "createContainer",
        "path": "/bin/sh",
        # Like NVIDIA's, it reads the container's state: crun before 1.17 needs that of a hook.
        "args": ["sh", "-c", f"cat >/dev/null; echo hook >>{driver}"],
    }
    shared = {"env": ["A=b"], "hooks": [hook]}
    shared["mounts"] = [{"hostPath": str(driver), "containerPath": "/driver"}]
    nodes = [{"deviceNodes": [{"path": f"/dev/gpu{at}", "hostPath": "/dev/zero"}]} for at in (0, 1)]
    devices = [{"name": str(at), "containerEdits": one} for at, one in enumerate(nodes)]
    spec = {"kind": "nvidia.com/gpu", "devices": devices, "containerEdits": shared}
    config = oci.configuration(Ids(0, 0, []), "/", oci.system_folders())
    asked = (config, ["GPU-b"], {"GPU-a": 0, "GPU-b": 1}, [str(tmp_path)])
    with pytest.raises(OSError, match="no CDI file lists GPU-b: run `nvidia-ctk"):
        add_gpus(*asked)
    (tmp_path / "nvidia.json").write_text(json.dumps(spec))
    env, script = add_gpus(*asked), "echo $A /dev/gpu* $(cat /driver; head -c3 /dev/gpu1 | wc -c)"
    made = oci.container(tmp_path / "run", config, [])
    with oci.launcher(made, ["/bin/sh", "-c", script], env) as (command, descriptor):
        said = subprocess.check_output(command, pass_fds=[descriptor], stdin=subprocess.DEVNULL)
    assert said == b"b /dev/gpu1 driver hook 3\n"
    driver.unlink()
    with pytest.raises(OSError, match="libcuda, which is gone"):
        add_gpus(*asked)
