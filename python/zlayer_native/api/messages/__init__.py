"""The format of requests and responses: parameters, bodies, headers and problem documents."""
