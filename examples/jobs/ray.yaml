name: ray-squares
kind: job
select: ray=head            # a driver needs a Ray node on its own machine
artifact: ./ray_squares.py
requirements: [ray==2.61.0]
python_version: "3.14"
exec: [python, ray_squares.py]
env_from_secret: {RAY_AUTH_TOKEN: ray-token}
