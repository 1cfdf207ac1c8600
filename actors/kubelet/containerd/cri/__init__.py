"""Conversion of CRI messages (`requests`, `replies`), and the event stream (`subscription`)."""
