"""The worker's end of streams. Each kind of stream is a module with `serve(stream, call)`."""
