"""The verbs of `zlayerd`. `cli.verb_table` lists them; each is imported when it is used."""
