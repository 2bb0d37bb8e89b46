#!/usr/bin/env bash
# Install conda-forge's Python for Windows into target/wine, and write target/wine/wine, which runs a program under Wine.
#
#   tools/wine_python.sh 3.15
#   target/wine/wine python -c 'import sys; print(sys.platform)'
#
# That Python finds packages in target/wine/packages. It needs Wine (tools/system_packages.sh wine), and micromamba or conda.
set -euo pipefail

version=${1:?usage: wine_python.sh PYTHON_VERSION}
folder=$(cd "$(dirname "$0")/.." && pwd)/target/wine
programs=/usr/lib/wine
if [[ ! -x $programs/wine64 ]]; then
  echo "Missing for the tests: wine64. As root on Debian: tools/system_packages.sh wine" >&2
  exit 1
fi

mkdir -p "$folder"
for pair in wine:wine64 wineserver:wineserver64; do
  cat >"$folder/${pair%:*}" <<END
#!/bin/sh
export WINEPREFIX="$folder/prefix" WINEDEBUG=-all WINEDLLOVERRIDES='mscoree,mshtml,winedbg.exe,winemenubuilder.exe,winebus.sys,wineusb.sys='
export WINEPATH="Z:$folder/python;Z:$folder/python/Library/bin" PYTHONPATH="Z:$folder/packages"
exec $programs/${pair#*:} "\$@"
END
  chmod +x "$folder/${pair%:*}"
done
if [[ -e $folder/python/.installed-$version ]]; then
  exit 0
fi

if ! conda=$(command -v micromamba || command -v conda); then
  echo "Missing for the tests: micromamba or conda, which installs Python for Windows." >&2
  exit 1
fi
rm -rf "$folder/python"
CONDA_SUBDIR=win-64 CONDA_OVERRIDE_WIN=10 "$conda" create --quiet --yes --prefix "$folder/python" \
  --override-channels --channel conda-forge "python=$version" pip
# micromamba puts pip where a Python for Linux would find it, and Wine can't tell lib from Lib.
if [[ -d $folder/python/lib ]]; then
  mv "$folder"/python/lib/python3.*/site-packages/* "$folder/python/Lib/site-packages"
  rm -r "${folder:?}/python/lib"
fi

# Wheels that were built with Rust get random bytes from this library, which Debian 12's Wine lacks.
# This one has no code: it forwards its one function to an older one with the same arguments.
printf 'LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n' >"$folder/random.def"
ld -m i386pep --shared --entry 0 "$folder/random.def" -o "$folder/python/bcryptprimitives.dll"

# Debian 12's Wine crashes in WMI queries and in CopyFile2. Without these, the standard library uses other calls.
echo 'import sys, _winapi; sys.modules["_wmi"] = None; vars(_winapi).pop("CopyFile2", None)' \
  >"$folder/python/Lib/site-packages/wine.pth"

"$folder/wine" winecfg -v win10
touch "$folder/python/.installed-$version"
