"""Text for users: values, tables, and the commands that a message suggests."""
