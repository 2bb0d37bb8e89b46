"""The one `apply`, behind `zlayerd apply`, `service apply`, `job apply` and their Python methods.

parts      what is applied, and how
shipping   packs the local files of each part
checks     orders the parts, and has the cluster check each one
warnings   what all of them warn of; `inherited_volumes` and `unused_volumes` have more
applying   runs these steps, uploads, and makes the changes
releasing  the same for `--app`, whose changes are one request
left_over  finds what has left the files
diff       compares a part with the cluster
"""
