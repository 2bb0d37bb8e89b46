"""Text for people: values, tables, and the commands that a message suggests."""
