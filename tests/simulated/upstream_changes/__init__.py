"""The changes between Kubernetes versions, and the tests of those that no component's own tests check."""
