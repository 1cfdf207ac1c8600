"""The pytest plugin, which provides a cluster for tests.

plugin               the entry point, with the options and fixtures
options              reads the options
redirected_suite     `--kubus`, which runs a whole suite on a temporary cluster
restart              runs pytest again in the suite's environment
process_redirection  changes the environment of the pytest process itself
resets               starts the fixtures' cluster, and decides when it is reset
reporting            the header, notices and sections of failure reports
terminal             shows what the plugin waits for, and wraps its messages
ignored_results      fails a test that ignores a verdict, or never begins a fault
cluster              the object that the fixtures return
"""
