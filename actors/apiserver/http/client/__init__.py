"""The HTTP client for external servers, such as webhooks, OIDC issuers and extension API servers.

A misbehaving server can affect only the call that was made to it. `trust` builds TLS contexts, `certificates` verifies
server certificates with `private_chains`, `urls` normalizes URLs, and `destinations` restricts target addresses.
`client` sends requests over pooled connections, and `error_messages` formats HTTP errors as client-go does.
"""
