"""The Kubernetes API client for components, comparable to client-go.

api_client       requests, lists and watches over the bus
client_servers   API server selection and failover
delegated_auth   authentication and authorization of a component's own clients
election         leader election with a Lease
events           Event recording
"""

from kubus.api.client.api_client import ApiClient, CollectionSource, ListWatch, path_of

__all__ = ["ApiClient", "CollectionSource", "ListWatch", "path_of"]
