"""The API server's HTTP/1.1 and TLS layer.

`server` listens, `tls_transport` implements TLS on the event loop, and `connection` parses requests. `dispatch`
authenticates them, calls the handler and compresses large responses. `response_writer` writes responses. `client/`
sends outgoing requests to webhooks, OIDC issuers and extension API servers. `open_streams` reports to balancers.
"""
