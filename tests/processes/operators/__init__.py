"""Operators with planted bugs, which measure what fault exploration finds. See campaign.py."""
