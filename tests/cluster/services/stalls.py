"""The timing that the tests of stalled workers share."""

#: Seconds until a guard counts as silent.
SILENCE = 30
