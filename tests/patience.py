"""How long tests wait for what has to happen. Only a test that fails waits that long."""

#: Seconds for any one thing to happen, on a machine that does other things too.
PATIENCE = 60.0
#: Seconds for a step that takes several such waits: a guide's command, a recovery, an old release.
LONG_PATIENCE = 2 * PATIENCE
