"""The output of services and runs as its reader sees it: lines, parts and gaps."""
