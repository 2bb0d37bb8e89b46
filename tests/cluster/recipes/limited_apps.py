"""Rate-limited applications. `/free` has no limit, and both routes return the worker's pid."""

import os

lazy import fastapi
lazy import flask
lazy import flask_limiter
lazy import slowapi

import zlayer_native.limits  # noqa: F401 - registers the scheme

LIMIT = "50 per 20 years"


def limiter_options():
    return {"storage_uri": "zlayer://data", "strategy": os.environ["STRATEGY"]}


def with_flask():
    app = flask.Flask(__name__)
    limiter = flask_limiter.Limiter(lambda: "everyone", app=app, **limiter_options())

    @app.get("/free")
    def free():
        return str(os.getpid())

    @app.get("/limited")
    @limiter.limit(LIMIT)
    def limited():
        return str(os.getpid())

    return app


def with_fastapi():
    app = fastapi.FastAPI()
    limiter = app.state.limiter = slowapi.Limiter(lambda: "everyone", **limiter_options())

    @app.get("/free")
    def free():
        return os.getpid()

    @app.get("/limited")
    @limiter.limit(LIMIT)
    def limited(request: fastapi.Request):
        return os.getpid()

    return app
