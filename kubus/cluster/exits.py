"""The exit statuses of `kubus`, and their description in `kubus --help`."""

OK = 0
FAILURE = 1  # the error message gives the reason
USAGE = 2  # invalid option or argument; click uses the same status
NOT_RUNNING = 3  # no cluster is running on this data directory
IN_USE = 4  # a cluster is already running on this data directory
BAD_CONFIG = 5  # the config has an error; the message names file, line and key
NOT_READY = 6  # the cluster is running but did not become ready in time
INCONCLUSIVE = 7  # a test has neither failed nor the evidence for a pass
INTERRUPTED = 130  # interrupted by Ctrl-C; the shell convention

EXIT_STATUS_HELP = """\
Exit status: 0 success; 1 failure; 2 invalid usage; 3 no cluster is running on this data directory;
4 a cluster is already running on this data directory; 5 the config is invalid;
6 the cluster did not become ready in time; 7 a test is inconclusive, for example because a fault did not take effect;
130 interrupted by Ctrl-C, unless that is how the command normally ends."""
