"""A sandbox sees the host's /etc, but has its own files for name resolution."""

from tests.cluster.network.site import MARKS, running_site

pytestmark = MARKS


def test_name_resolution_in_a_sandbox_does_not_depend_on_the_hosts_files() -> None:
    with running_site(a=1) as site:
        boot = site.boots["a"]
        boot.sh(
            "mkdir /run/upper /run/work"
            " && mount -t overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work none /etc"
            " && rm /etc/resolv.conf"
        )
        site.service("web", image=None, sandbox=True, exec=["sleep", "600"])
        before = site.sh("web", "getent ahostsv4 web")
        boot.sh("cp /etc/hosts /run/hosts && mv /run/hosts /etc/hosts")
        assert "STREAM web" in before
        assert site.sh("web", "getent ahostsv4 web") == before
        assert site.sh("web", "wc -c </etc/shadow; test -w /etc || echo shut") == "0\nshut"
