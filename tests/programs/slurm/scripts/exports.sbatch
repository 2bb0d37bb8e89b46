#!/bin/bash
# $ export PLAIN=yes ODD=$'a "b"\n$(touch run) ${HOME} \xff' JOB_NAME=mine EMPTY=
# $ export FUNCTION; greet() { echo hello; }; export -f greet
# $ sbatch -WQ -o all.out exports.sbatch
# $ sbatch -WQ -o none.out --export=NONE exports.sbatch
# $ sbatch -WQ -o some.out --export=PLAIN,ADDED=1=2 exports.sbatch
# $ sbatch -WQ -o more.out --export=ALL,PLAIN=no,ADDED="'a,b'" exports.sbatch
for name in PLAIN ODD JOB_NAME EMPTY ADDED; do
  printf '%s=%s\n' $name "$(printf %s "${!name-unset}" | od -An -c | tr -d ' \n')"
done
type -t greet || true
