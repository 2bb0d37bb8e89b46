"""From service files and job files to plain data: documents, variables and local files."""
