"""The worker's end of streams. Each kind is a module here, with `serve(stream, call)`."""
