"""The implementation of `apply`, shared by the command line and the Python methods.

It serves `zlayerd apply`, `service apply` and `job apply`. A *part* is one of the services or jobs
that are applied together.

parts      defines a part, and the options of an `apply`
building   has the `builder` make and push their images, for `--build`
shipping   packs the local files of each part
checks     orders the parts, and has the cluster check each one; see also `image_volumes`
warnings   adds the client's warnings, with those of `volume_changes`
applying   runs these steps, uploads, and makes the changes
releasing  does the same for `--app`, with all changes in one request
left_over  finds services and jobs that are no longer in the files
diff       compares a part with the cluster
"""
