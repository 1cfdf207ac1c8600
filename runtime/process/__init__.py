"""Process-level concerns of an actor: forking, logging, exit codes, garbage collection and resource limits."""
