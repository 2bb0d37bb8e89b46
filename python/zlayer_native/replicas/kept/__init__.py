"""What tasks leave on their node: it stays while their run is listed, within a bound."""
