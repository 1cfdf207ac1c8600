"""The Kubernetes API client for components, comparable to client-go."""

from kubus.api.client.api_client import ApiClient, path_of
from kubus.api.client.list_watch import ListWatch

__all__ = ["ApiClient", "ListWatch", "path_of"]
