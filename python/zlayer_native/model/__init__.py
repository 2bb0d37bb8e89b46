"""What all wings share: the service and job files, views, and their readers. Runs on any system."""
