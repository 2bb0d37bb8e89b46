"""Files that tasks leave on their node, kept within a size limit while their run is listed."""
