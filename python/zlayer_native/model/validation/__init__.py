"""The base of the pydantic models, and the types of their fields."""
