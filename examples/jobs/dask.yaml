name: dask-squares
kind: job
artifact: ./dask_squares.py
requirements: ["dask[distributed]==2027.1.0"]
exec: [python, dask_squares.py]
