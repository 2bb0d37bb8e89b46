#!/bin/sh
# Start the web application. The shell stays gunicorn's parent, as there is no `exec`.
set -e
export PATH="/srv/shop/venv/bin:$PATH"
gunicorn --bind "127.0.0.1:$PORT_HTTP" --workers 2 web:app
