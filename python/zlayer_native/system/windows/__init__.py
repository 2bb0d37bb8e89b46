"""What the client does differently on Windows. These modules can be imported on any system."""
