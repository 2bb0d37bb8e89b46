"""Keeps the job's commands available in shells that reset `PATH`, as Debian's `/etc/profile` does.

Slurm's own commands survive such a reset, because they are in `/usr/bin`.
"""

from __future__ import annotations

import re

from zlayer_native.slurm.launcher.environment import FOLDER, USERS_BASH_ENV
from zlayer_native.slurm.launcher.plan import Plan

_SHEBANG = r"#![ \t]*(?:\S*/env[ \t]+(?:-S[ \t]*)?)?(?:\S*/)?(sh|bash|dash|ksh|zsh)(?!\S)(.*)"
#: bash reads this after its profile. The redirection hides the lines from `bash -x`.
_BASH_ENV = """\
{{
  if shopt -q login_shell; then {restore_path}fi
  declare -F command_not_found_handle || command_not_found_handle() {{
    if [[ -f ${{{folder}-}}/bin/$1 && ${{{folder}-}} ]]; then exec "${folder}/bin/$1" "${{@:2}}"; fi
    printf '%s: line %s: %s: command not found\\n' "${{BASH_SOURCE[1]-$0}}" "$BASH_LINENO" "$1" >&2
    return 127
  }}
}} &>/dev/null
if {{ [[ -r ${{{users_file}-}} ]]; }} 2>/dev/null; then . "${users_file}"; fi
"""


def shell_of(script: str) -> tuple[str, str]:
    """Return the name and options of a script's POSIX shell; both are empty for other programs."""
    match = re.match(_SHEBANG, script)
    return (match[1], match[2]) if match else ("", "")


def script_text(plan: Plan) -> str:
    """Return the script. For a login shell, its first command is preceded by a repair of `PATH`.

    Line numbers and directives stay as they are, so the script can still submit itself as `$0`.
    """
    script, restore_path = plan["script"], _restore_path(plan)
    is_login = re.search(r"\s(--login|-[A-Za-z]*l)", shell_of(script)[1])
    if not is_login or restore_path in script:
        return script
    return re.sub(r"(?m)^(?=[ \t]*[^#\s])", restore_path, script, count=1)


def bash_env_text(plan: Plan) -> str:
    """Return the file for `BASH_ENV`, which covers a later `bash -l` or `source /etc/profile`."""
    restore_path = _restore_path(plan)
    return _BASH_ENV.format(restore_path=restore_path, folder=FOLDER, users_file=USERS_BASH_ENV)


def _restore_path(plan: Plan) -> str:
    if plan.get("as_slurm"):
        return f"PATH=${{{FOLDER}:+${FOLDER}/bin:}}$PATH; "
    return f"PATH=$PATH${{{FOLDER}:+:${FOLDER}/bin}}; "
