"""A configuration as text: rendered, shown with its origins, or as a reference."""
