"""The Django application of docs/tutorial-application.md."""
