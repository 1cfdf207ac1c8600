# The deliberate changes to the interface since the latest release. Each key is a line that test_interface.py reports,
# and its value says what users gain. The changelog gives the upgrade step. For example:
#   "command kubus kill --signal defaults to 'TERM'": The actor can save its state.
