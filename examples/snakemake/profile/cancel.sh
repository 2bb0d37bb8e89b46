#!/bin/sh
# Snakemake takes a program here, without arguments of its own, and gives it only two seconds.
zlayerd job cancel "$@" &
