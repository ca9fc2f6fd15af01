"""The benchmark of capacity, account moves and long links; see __main__.py."""
