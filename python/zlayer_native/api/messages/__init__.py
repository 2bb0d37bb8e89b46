"""The form of requests and answers: parameters, bodies, headers and problems."""
