"""Changes of the schema, which the job `migrate` applies."""
