"""Keys and values: reads, writes, transactions, watches and mirrors."""
