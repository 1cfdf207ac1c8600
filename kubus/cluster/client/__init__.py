"""The bus client for a running cluster, used by `kubus.connect()`, the command line and custom actors.

connection    the connection to a running cluster, in an asyncio and a synchronous form
method_calls  calls any method of any actor by name
manifests     applies manifests without kubectl
record_json   converts requests and replies to and from JSON
identity      selects the name and key that a client authenticates with
"""
