"""Strategies for webhook configurations and admission policies."""
