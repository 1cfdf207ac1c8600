"""The pytest plugin, which provides a cluster for tests.

plugin            the entry point, with the options and fixtures
options           reads the options
optional_names    the options that give way to a suite's own
conftest_scan     finds a suite's own options before it is imported
redirected_suite  `--kubus`, which runs a whole suite on a temporary cluster
early_readers     finds code that has read the environment before `--kubus` could change it
restart           runs pytest again in the suite's environment
resets            starts the fixtures' cluster, and decides when it is reset
reporting         the header, notices and sections of failure reports
cluster           the object that the fixtures return
"""
